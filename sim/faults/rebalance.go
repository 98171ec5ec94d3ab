package faults

import (
	"time"

	"tributary/cluster/node/coord"
	"tributary/watch"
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
