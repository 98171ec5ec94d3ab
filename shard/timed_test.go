package shard

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// name sends all shards a heartbeat that names the step of a timed checkpoint.
func (s *story) name(step uint64) {
	s.t.Helper()
	for k := range s.shards {
		s.send(k, wire.Header{Kind: wire.News, Job: testJob, Timeline: 1, Seq: s.n, Step: step}, nil)
	}
}

// reports checks what the shard repeats to the coordinator: the declined step, and the steps of unrecorded checkpoints.
func (s *story) reports(declined uint64, saved ...uint64) {
	s.t.Helper()
	var gotDeclined uint64
	var gotSaved []uint64
	s.now += time.Second
	for _, o := range s.shards[0].Tick(s.now) {
		switch o.H.Kind {
		case wire.Report:
			gotDeclined = wire.ProgressOf(&o.H).Declined
		case wire.Saved:
			gotSaved = append(gotSaved, o.H.Step)
		}
	}
	if gotDeclined != declined || !slices.Equal(gotSaved, saved) {
		s.t.Errorf("the shard has declined step %d and saved %v, want %d and %v", gotDeclined, gotSaved, declined, saved)
	}
}

// pushHalf pushes the first half of the chunks of step t, and returns a function that pushes the others.
func (s *story) pushHalf(t uint64) (rest func()) {
	send := func(part []envelope) {
		for _, m := range part {
			s.send(m.to, m.h, m.payload)
		}
		s.settle()
	}
	all := s.messages(s.contribute(0, t))
	send(all[:len(all)/2])
	return func() { send(all[len(all)/2:]) }
}

func TestTimedCheckpointEqualsRegularOne(t *testing.T) {
	id := ledger.CheckpointID{Timeline: 1, Step: 4}
	for name, cfg := range cutJobs(t) {
		cfg.RankState = false
		regular := newStory(t, cfg, 1)
		if cfg.Push.Feedback() || !regular.shards[0].traits.Lockstep {
			continue
		}
		cfg.CutEvery = 0
		timed := newStory(t, cfg, 1)
		timed.name(id.Step)
		for step := range cfg.Steps {
			regular.step(step)
			timed.step(step)
		}
		sameSections(t, name, timed.checkpoints[id], regular.checkpoints[id])
	}
}

func TestNamedStepIsDeclined(t *testing.T) {
	s := newStory(t, sgdJob(t, 1, 10), 1)
	rest := s.pushHalf(0)
	s.name(1) // Some chunks are there already.
	rest()
	s.reports(1)

	s.name(2)
	rest = s.pushHalf(1)
	s.name(3) // It must not replace step 2.
	rest()
	s.step(2)
	s.reports(3, 2)

	s.name(5)
	s.name(4) // A new coordinator must learn that it waits in vain.
	s.step(3)
	s.step(4)
	s.reports(4, 2, 5)

	s.name(7) // Two checkpoints are not recorded.
	s.reports(7, 2, 5)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 5})
	s.name(8)
	s.reports(7)
}

// Another shard has missed step 2, so the coordinator names step 4. The job then stops at step 2.
func TestStopReliesOnMissedCheckpoint(t *testing.T) {
	s := newStory(t, sgdJob(t, 1, 10), 1)
	s.name(1)
	s.step(0)
	s.decide(ledger.Decision{Kind: ledger.Checkpoint, Step: 1})
	s.name(2)
	s.step(1)
	s.name(4)
	s.decide(ledger.Decision{Kind: ledger.Stop, Step: 2})
	s.reports(0, 2)
	if kept := s.shards[0].led.Kept(); kept.Obsolete(ledger.CheckpointID{Timeline: 1, Step: 2}) {
		t.Error("the file of the missed checkpoint may be removed")
	}
}

func TestFailedTimedWrite(t *testing.T) {
	for _, stop := range []string{"never", "before the failure", "after the failure"} {
		t.Run(stop, func(t *testing.T) {
			s := batched(t, sgdJob(t, 1, 10), 0)
			stopIf := func(when string) {
				if stop == when {
					s.decide(ledger.Decision{Kind: ledger.Stop, Step: 1})
				}
			}
			s.name(1)
			s.step(0)
			stopIf("before the failure")
			s.fail()
			stopIf("after the failure")
			for s.write() {
			}
			switch stop {
			case "never":
				s.step(1)
				s.at(2)
				s.reports(1)
			case "before the failure":
				s.reports(0, 1)
			default:
				s.reports(1, 1)
			}
		})
	}
}
