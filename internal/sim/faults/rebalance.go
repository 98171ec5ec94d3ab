package faults

import (
	"time"

	"tributary/internal/core/watch"
	"tributary/internal/server/coord"
)

// rebalance is an operator's command that spreads a running job over the servers.
type rebalance struct {
	shards   int  // the new number of shards, or 0 to keep it
	returned bool // The coordinator has carried out the command, or has refused it.
}

func (w *world) drawRebalance() *rebalance {
	r := &rebalance{shards: 1 + w.intn(min(maxShards, w.pipe.MostShards()))}
	if w.chance(0.4) {
		r.shards = 0
	}
	return r
}

// request passes the command to a coordinator, unless it has returned.
func (r *rebalance) request(c *coord.Coordinator, now time.Duration) []coord.Out {
	if r.returned {
		return nil
	}
	if _, state := c.Progress(); r.shards == 0 || state != watch.Running {
		outs, done, err := c.RequestRebalance(now)
		r.returned = done || err != nil
		return outs
	}
	outs, err := c.RequestShards(r.shards, "", now)
	r.returned = len(c.Ledger().Owners) == r.shards || err != nil
	return outs
}

// drawMove returns a single request to move the job. In every other seed, a rebalance is that of a launcher. It waits for
// the workers, so it never occurs together with an operator, who holds workers back until the job has settled.
func (w *world) drawMove() func(*coord.Coordinator, time.Duration) []coord.Out {
	r := w.drawRebalance()
	if r.shards > 0 || w.plan.Seed%2 == 0 || w.plan.Operator.Commands > 0 {
		return r.request
	}
	return func(c *coord.Coordinator, now time.Duration) []coord.Out {
		outs, _, _ := c.RequestRebalanceAfterStep(now) // The launcher ignores a refusal too.
		return outs
	}
}
