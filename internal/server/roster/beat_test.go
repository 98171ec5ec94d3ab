package roster

import (
	"bytes"
	"reflect"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/test/deptest"
)

func TestDeps(t *testing.T) { deptest.Pure(t) }

func FuzzDecode(f *testing.F) {
	b := &Beat{Server: ledger.Server{Node: "a", Process: 3, Run: 2}, Seq: 5, Flags: Leads | Exits, Memory: 1 << 40, Trouble: "full", Timeline: 2,
		Files: Files{}.With(File{ledger.Part{Cut: ledger.CheckpointID{Timeline: 2, Step: 9}, Shard: 1}, 7}).With(File{})}
	h, payload := b.Encode("j")
	if got, err := Decode(&h, payload); err != nil || !reflect.DeepEqual(got, b) {
		f.Fatalf("%+v, %v", got, err)
	}
	for n := range len(payload) + 1 {
		f.Add(payload[:n])
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		if b, err := Decode(&h, payload); err == nil {
			if _, again := b.Encode("j"); !bytes.Equal(again, payload) {
				t.Errorf("%x is read as %+v", payload, b)
			}
		}
	})
}

// Heartbeats that come late, or from a process that was replaced, change nothing.
func TestLateBeats(t *testing.T) {
	r := New(0)
	for i, x := range []struct{ process, seq uint64 }{{1, 9}, {2, 2}, {2, 1}, {1, 10}} {
		if first := r.Observe(&Beat{Server: ledger.Server{Node: "a", Process: x.process}, Seq: x.seq}, 0); first != (i < 2) {
			t.Errorf("heartbeat %d is the first of its process: %t", i, first)
		}
	}
	if s := r.Get("a"); s.Process != 2 || s.Seq != 2 {
		t.Errorf("%+v", s)
	}
}
