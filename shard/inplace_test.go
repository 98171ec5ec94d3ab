package shard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// A step whose rank state is owed is not complete, although all chunks have taken it. A second stop in place therefore
// happens at the step before, whose checkpoint has the state.
func TestOwedStateKeepsStepOpen(t *testing.T) {
	cfg := sgdJob(t, 1, 4)
	cfg.RankState = true
	s := newStory(t, cfg, 2)
	pushTo := func(shard int, step uint64) {
		for _, m := range s.messages(s.contribute(0, step)) {
			if m.to == shard {
				s.send(m.to, m.h, m.payload)
			}
		}
	}
	toCoordinator := func(kind wire.Kind) (last wire.Header) {
		for _, o := range s.coord {
			if o.H.Kind == kind && o.H.Shard == 0 {
				last = o.H
			}
		}
		return last
	}
	reported := func() uint64 {
		s.tick(time.Minute)
		h := toCoordinator(wire.Report)
		return wire.ProgressOf(&h).Lo
	}
	hold := func(n, step uint64) wire.Header {
		s.send(0, wire.Header{Kind: wire.Hold, Job: testJob, Timeline: 2, Seq: n, Step: step, Known: s.n}, nil)
		return toCoordinator(wire.Held)
	}

	s.state(0, 1)
	s.step(0)
	s.state(0, 2)
	pushTo(0, 1)
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 1, InPlace: true})
	s.tick(time.Second)
	// A checkpoint of another number of shards lacks the later state if the shard that kept it was behind.
	id := ledger.CheckpointID{Timeline: 1, Step: 1}
	s.checkpoints[id] = slices.DeleteFunc(s.checkpoints[id], func(p snapshot.Section) bool { return strings.HasPrefix(p.Name, laterState) })
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 1, CutTimeline: 1, Epochs: s.epochs()})
	pushTo(1, 1)
	s.at(2)

	if got := reported(); got != 1 {
		t.Errorf("the shard reports %d complete steps without the state after the second, want 1", got)
	}
	// Either answer would make the worker drop the push that has the state.
	for _, probe := range []uint8{0, 1} {
		pull := s.fromRank(wire.Pull, stateKey{0, 2})
		pull.Probe = probe
		for _, o := range s.shards[0].Handle(wire.NewMessage(pull, nil, nil), s.now) {
			if o.H.Kind == wire.Params || o.H.Kind == wire.Sent {
				t.Errorf("the worker gets %v of version 2 before its state has arrived", o.H.Kind)
			}
		}
	}
	delete(s.params, place{0, 2})
	if h := hold(1, 1); h.Lo != 1 {
		t.Errorf("the shard's first open step is %d, want 1", h.Lo)
	}
	if s.state(0, 2); reported() != 1 {
		t.Error("the state completed the step that the shard has promised to keep open")
	}
	hold(2, 3)
	if s.state(0, 2); reported() != 2 {
		t.Error("the step is not complete although the state has arrived")
	}
	if _, answered := s.params[place{0, 2}]; !answered {
		t.Error("the worker's pull still waits")
	}
}

// Another server may be copying the file, so it must not be written again.
func TestStopInPlaceSavesOnce(t *testing.T) {
	s := newStory(t, sgdJob(t, 1, 4), 1)
	s.step(0)
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 1, InPlace: true})
	s.tick(time.Second)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
	s.tick(time.Second)
	if n := s.saved[ledger.CheckpointID{Timeline: 1, Step: 1}]; n != 1 {
		t.Errorf("the checkpoint is saved %d times", n)
	}
}

func TestOnlyAChunkThatIsAheadSavesItsEvaluationParameters(t *testing.T) {
	s := newStory(t, sgdJob(t, 1, 4), 1)
	s.step(0)
	readers := s.shards[0].readers
	readers.chunks[0].evals = []evalCopy{{data: make([]float32, 8)}}
	if ahead, level := readers.appendPoints(nil, 0, 0), readers.appendPoints(nil, 0, 1); len(ahead) != 1 || len(level) != 0 {
		t.Errorf("the chunk saves %d sections for the previous step, and %d for its own", len(ahead), len(level))
	}
}
