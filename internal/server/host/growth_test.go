package host

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

func (s *scene) hear(b *roster.Beat) {
	h, payload := b.Encode("j")
	s.outs = append(s.outs, s.Handle(wire.NewMessage(h, payload, nil), s.now)...)
}

// A host that relies on beacons keeps the live servers alive, and notices a failure or a lost change as soon as before.
func TestBeaconReplacesRepeats(t *testing.T) {
	s, coordinator := newScene(t, "a", nil), roster.New(0)
	b, c := &roster.Beat{Server: ledger.Server{Node: "b"}}, &roster.Beat{Server: ledger.Server{Node: "c"}}
	play := func(d time.Duration, digests bool, senders ...*roster.Beat) (received int) {
		for end := s.now + d; s.now < end; {
			s.Tick(true, s.now+tick)
			coordinator.Observe(&s.said, s.now)
			for i := 0; i < len(senders) && s.now%roster.BeatEvery == 0; i++ {
				if coordinator.Observe(senders[i], s.now); s.NeedsRepeats() {
					s.hear(senders[i])
					received++
				}
			}
			if beacon := (wire.Header{Kind: wire.News, Job: "j", Seq: s.led.N}); s.now%(4*tick) == 0 {
				if digests {
					coordinator.Digest(s.now).Put(&beacon)
				}
				s.Handle(wire.NewMessage(beacon, nil, nil), s.now)
			}
			if s.now > time.Second && !s.servers.Get("b").Alive(s.now) {
				t.Fatalf("at %v a live server counts as silent", s.now)
			}
		}
		return received
	}
	play(2*time.Second, true, b, c)
	if n := play(time.Minute, true, b, c); n != 0 || !s.Calm() {
		t.Errorf("it has received %d repeated heartbeats; calm: %t", n, s.Calm())
	}
	b.Files = roster.Files{{Part: part, Seal: 7}} // The announcement is lost.
	if play(time.Second, true, b, c); !slices.Equal(s.holders(part), []string{"b"}) {
		t.Error("a lost change is not repaired")
	}
	if play(roster.SilentAfter+tick, true, b); s.servers.Get("c").Alive(s.now) {
		t.Error("beacons keep a failed server alive")
	}
	if play(time.Second, true, b); s.NeedsRepeats() {
		t.Error("it stays subscribed after the failure")
	}
	if play(confirmedFor, false, b); !s.NeedsRepeats() || s.Calm() {
		t.Error("it does not subscribe under an older coordinator")
	}
}

func TestNewFilesAreAnnouncedTogether(t *testing.T) {
	s := newScene(t, "a", nil)
	s.cfg.Shards, s.shards = 4, map[int]replica{0: {}, 1: {}, 2: {}, 3: {}}
	announces := func(shards int) bool {
		var files roster.Files
		for k := range shards {
			files = files.With(roster.File{Part: ledger.Part{Cut: ledger.CheckpointID{Timeline: 1, Step: 20}, Shard: k}})
		}
		s.outs = s.Listed(1, files, s.now)
		return len(s.took(ToServers)) > 0
	}
	if announces(1) || announces(2) {
		t.Error("the first files are announced one by one")
	}
	if s.pass(roster.BeatEvery); len(s.said.Files) != 2 || s.took(ToServers)[0].Repeats {
		t.Error("the next heartbeat does not announce them")
	}
	if announces(3) || !announces(4) || !announces(3) {
		t.Error("only the last file and a removal must be announced at once")
	}
}

// After any changes, the index of holders and the wanted parts equal the results of searching all servers.
func TestIndexAgreesWithSearch(t *testing.T) {
	r, s := rand.New(rand.NewPCG(9, 3)), newScene(t, "a", nil)
	s.cfg.Shards = 3
	s.led.Placement = ledger.Placement{}.Or([]string{"ps-0", "ps-1", "ps-2"})
	pending := ledger.CheckpointID{Timeline: 1, Step: 20}
	parts := append(s.parts(part.Cut), s.parts(pending)...)
	someFiles := func() (files roster.Files) {
		for range r.IntN(4) {
			files = files.With(roster.File{Part: parts[r.IntN(len(parts))], Seal: 1 + r.Uint32N(8)/7})
		}
		return files
	}
	for i := range 5000 {
		b := &roster.Beat{Server: ledger.Server{Node: fmt.Sprint("ps-", r.IntN(4))}, Files: someFiles()}
		switch r.IntN(12) {
		case 0:
			b.Flags = roster.Leaving
		case 1:
			b.Trouble = "no room"
		case 2:
			s.Listed(1, someFiles(), s.now)
		case 3:
			s.Read(parts[r.IntN(len(parts))], false, []error{nil, errors.New("damaged")}[r.IntN(2)], s.now)
		}
		s.hear(b)
		s.Tick(true, s.now+roster.BeatEvery)
		for _, p := range parts {
			if s.wanted.parts[p] != s.myCopy(p) {
				t.Fatalf("after %d changes, %+v is wanted: %t", i, p, s.wanted.parts[p])
			}
			want := s.servers.Names(func(x *roster.Server) bool { return x.Alive(s.now) && x.Files.Has(p) })
			if got := s.servers.Holders(p, &s.led.State, s.now); p.Cut != pending && !slices.Equal(got, want) {
				t.Fatalf("after %d changes, %+v is on %v, want %v", i, p, got, want)
			}
		}
	}
}
