package shard

import (
	"maps"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

func TestHalfAppliedStepNeedsSettingsThatCompleteIt(t *testing.T) {
	stopped := newStory(t, sgdJob(t, 1, 4), 1)
	stopped.step(0)
	for _, m := range stopped.messages(stopped.contribute(0, 1)) {
		stopped.send(m.to, m.h, m.payload)
		if m.h.Chunk == 4 {
			break
		}
	}
	stopped.decide(ledger.Decision{Kind: ledger.Stop, Step: 1, InPlace: true})
	stopped.tick(time.Second)

	for _, c := range []struct {
		name    string
		closing round.Closing
		steps   uint64
		halts   bool
	}{
		{"the same settings", streaming, 4, false},
		{"the step is the last one", streaming, 2, false},
		{"the job ends before the step", streaming, 1, true},
		{"steps commit by decision", byDecision, 4, true},
		{"steps commit after global sums", byReduction, 4, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := sgdJob(t, 1, c.steps)
			cfg.Closing = c.closing
			s := newStory(t, cfg, 1)
			s.checkpoints = maps.Clone(stopped.checkpoints)
			s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
			s.decide(ledger.Decision{Kind: ledger.Begin, Timeline: 2, Step: 1, CutTimeline: 1, Epochs: s.epochs()})
			if failure := s.shards[0].failure; strings.Contains(failure, "in the middle of a step") != c.halts {
				t.Fatalf("the shard's failure is %q", failure)
			}
			if !c.halts {
				s.step(1)
				reference := newTwin(s.cfg)
				reference.step(s.contribute(0, 0))
				reference.step(s.contribute(0, 1))
				s.equal(reference)
			}
		})
	}
}
