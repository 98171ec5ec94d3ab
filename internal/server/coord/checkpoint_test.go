package coord

import (
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
)

// savedBehind makes each shard report a checkpoint in which its slowest rank lacks the given number of steps.
func (o *office) savedBehind(step uint64, behind ...uint64) {
	for k, n := range behind {
		h := wire.Header{Kind: wire.Saved, Step: step}
		wire.RankSteps{Behind: n, Hash: n}.Put(&h)
		o.fromShard(k, h, nil)
	}
}

// The fastest rank has made all steps. The job finishes only when the next timeline has saved that step again.
func TestUnevenCheckpointFinishesNoJob(t *testing.T) {
	for _, split := range []uint64{0, 1} {
		o := running(t, func(c *Config) { c.Closing.Who, c.Steps = round.Each, 50 })
		o.leave("a", "b")
		o.wait(longestGap, 12, 50)
		o.requestStop(true)
		o.wait(time.Minute, 12, 50)
		o.savedBehind(50, 38, 38-split)
		o.is("stopped")
		if s := o.c.Status(o.now); s.Step != 12 || s.Checkpoint != 12 || s.CheckpointLead != 38 || s.Unsaved != 0 {
			t.Errorf("status %+v, want the slowest rank's step 12", s)
		}
		outs, err := o.c.RequestShards(1, "", o.now)
		if refused := err != nil && strings.Contains(err.Error(), "next checkpoint"); refused != (split > 0) {
			t.Fatalf("shards that differ by %d pushes get another number: %v", split, err)
		}
		if err != nil {
			outs, _ = o.c.RequestResume("", o.now)
		}
		o.do(outs)
		o.is("running")
		o.savedBehind(50, make([]uint64, len(o.c.shards.all))...)
		o.is("finished")
	}
}

// A worker has asked to finish early, and the workers leave before the slowest rank has reached that step.
func TestEarlyFinishNeedsAllRanks(t *testing.T) {
	o := running(t, func(c *Config) { c.Closing.Who = round.Each })
	o.wait(longestGap, 12, 20)
	o.do(o.c.RequestFinish(20, o.now))
	o.leave("a", "b")
	o.wait(time.Minute, 12, 20)
	o.savedBehind(20, 8, 8)
	o.is("stopped")
}
