package roster

import (
	"bytes"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// Silence counts while messages arrive, and not at all from the last message before a gap to the first one after it.
func TestListener(t *testing.T) {
	const tick = 50 * time.Millisecond
	l, now, excused := NewListener(true, 0), time.Duration(0), time.Duration(0)
	pass := func(d time.Duration, receives bool) {
		for end := now + d; now < end; {
			now += tick
			if excused += l.Advance(true, now); receives && now%BeatEvery == 0 {
				l.Received()
			}
		}
	}
	if pass(5*time.Second, true); excused != 0 {
		t.Errorf("%v are excused on a working connection", excused)
	}
	pass(time.Minute-BeatEvery, false)
	if pass(5*time.Second, true); excused != time.Minute {
		t.Errorf("%v are excused after a minute without messages", excused)
	}
}

func FuzzUnbundle(f *testing.F) {
	h, payload := (&Beat{Server: ledger.Server{Node: "a"}, Trouble: "full"}).Encode("j")
	frame := wire.Append(nil, &h, payload)
	two := AppendToBundle(AppendToBundle(nil, frame), frame)
	if beats, err := Unbundle(two); err != nil || len(beats) != 2 || !bytes.Equal(beats[1].Tail, payload) {
		f.Fatalf("got %v, %v", beats, err)
	}
	f.Add(two)
	f.Add(two[:len(two)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		beats, _ := Unbundle(b)
		for _, m := range beats {
			if m.Kind != wire.Serving || len(m.Tail) > len(b) {
				t.Errorf("accepted %+v", m.Header)
			}
		}
	})
}
