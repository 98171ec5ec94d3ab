package shard

import (
	"testing"
	"time"

	"tributary/internal/core/ledger"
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
