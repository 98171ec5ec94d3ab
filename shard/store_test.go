package shard

import (
	"maps"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// beacon tells all shards why decisions are not stored, or that they are.
func (s *story) beacon(why string) {
	s.t.Helper()
	for k := range s.shards {
		s.send(k, wire.Header{Kind: wire.News, Job: testJob, Timeline: 1, Seq: s.n, Text: why}, nil)
	}
}

// While no decision can be stored no further cut is taken but the last one. A cut
// that some chunk has begun is completed, and one that some chunk has left out is not
// begun.
func TestCheckpointsWithoutStore(t *testing.T) {
	cfg := sgdJob(t, 1, 10)
	cfg.CutEvery = 2
	s := newStory(t, cfg, 1)
	// during pushes step t, of which some chunks are taken before f and some after.
	during := func(t uint64, f func()) {
		ms := s.messages(s.contribute(0, t))
		for i, m := range ms {
			if i == len(ms)/2 {
				f()
			}
			s.send(m.to, m.h, m.payload)
		}
		s.settle()
	}
	during(0, func() {})
	during(1, func() { s.beacon("disk full") }) // the cut at 2 is begun
	during(2, func() {})
	during(3, func() { s.beacon("disk full") })
	during(4, func() {})
	during(5, func() { s.beacon("") }) // that at 6 was left out
	during(6, func() {})
	during(7, func() {})
	during(8, func() { s.beacon("disk full") })
	during(9, func() {})
	var at []uint64
	for id := range maps.Keys(s.saved) {
		at = append(at, id.Step)
	}
	if slices.Sort(at); !slices.Equal(at, []uint64{2, 8, 10}) {
		t.Errorf("cuts at %v, want 2, 8 and the last one, 10", at)
	}
	if n := len(s.shards[0].checkpoints.pending); n > 0 {
		t.Errorf("%d cuts will never be complete", n)
	}
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Epochs: s.epochs()})
	if s.shards[0].checkpoints.unstored || s.shards[0].checkpoints.skipped != nil {
		t.Error("a new timeline begins with cuts left out")
	}
}

// A step that waits for room for its checkpoint commits as soon as a full store suspends that checkpoint.
func TestFullStoreReleasesWaitingStep(t *testing.T) {
	cfg := sgdJob(t, 1, 10)
	cfg.CutEvery = 1
	s := newStory(t, cfg, 1)
	s.keepCheckpoints = true // The disk completes no write.
	for step := range uint64(3) {
		s.step(step)
	}
	s.at(2)
	s.beacon("disk full")
	s.at(3)
}
