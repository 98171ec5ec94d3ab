package shard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/optim"
)

// halfSecondPhase returns a job whose workers compute the update. In the second phase of its second update, only the
// shard that keeps the rank's state has got the push. A worker that repeats this phase needs the state at version 2.
func halfSecondPhase(t *testing.T) *story {
	cfg := withPieces(sgdJob(t, 1, 8))
	cfg.Rule = newRule(t, optim.External, nil)
	s := newStory(t, cfg, 2)
	for step := range uint64(3) {
		s.stepWithLargeStates(step)
	}
	s.upload(largeStateOf(0, 4))
	for _, m := range s.messages(s.contribute(0, 3)) {
		if m.to == s.shards[0].states.keeper(0) {
			s.send(m.to, m.h, m.payload)
		}
	}
	return s
}

func TestExternalKeepsTheStateBeforeTheUpdate(t *testing.T) {
	s := halfSecondPhase(t)
	s.upload(largeStateOf(0, 4)) // The successor's push makes the shard drop what it no longer needs.
	s.holdsLarge(largeStateOf(0, 2))
}

func TestStopBetweenThePhasesOfExternal(t *testing.T) {
	s := halfSecondPhase(t)
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 3, InPlace: true})
	s.tick(time.Second)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 3})
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 3, CutTimeline: 1, Epochs: s.epochs()})
	for step := uint64(2); step <= 4; step++ {
		s.holdsLarge(largeStateOf(0, step))
	}
}

// In the first phase only a shard's last chunk waits for the state. After a change of the number of shards, that chunk
// may be ahead, and the others must wait in its place.
func TestFirstPhaseWaitsForTheStateIfTheLastChunkIsAhead(t *testing.T) {
	cfg := withPieces(sgdJob(t, 1, 8))
	cfg.Rule = newRule(t, optim.External, nil)
	s := newStory(t, cfg, 1)
	s.stepWithLargeStates(0)
	s.stepWithLargeStates(1)
	s.upload(largeStateOf(0, 3))
	for _, m := range s.messages(s.contribute(0, 2))[1:] {
		s.send(m.to, m.h, m.payload)
	}
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 2, InPlace: true})
	s.tick(time.Second)
	id := ledger.CheckpointID{Timeline: 1, Step: 2}
	s.checkpoints[id] = slices.DeleteFunc(s.checkpoints[id], func(p snapshot.Section) bool { return strings.Contains(p.Name, laterState) })
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 2})
	s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 2, CutTimeline: 1, Epochs: s.epochs()})

	s.push(s.contribute(0, 2))
	if v := s.shards[0].closer.Version(0); v != 2 {
		t.Fatalf("the first chunk has version %d, although the rank's state at step 3 is missing", v)
	}
	s.upload(largeStateOf(0, 3))
	s.at(3)
}
