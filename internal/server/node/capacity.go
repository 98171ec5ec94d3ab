package node

import (
	"fmt"

	"tributary/internal/core/ledger"
	"tributary/measure"
)

// reserveMemory reserves memory for a shard that starts in the timeline of from, and returns a function that releases
// it. The first shard reserves memory for all of the job's primaries and backups on this node. Coordinators place
// shards based on heartbeats, so two jobs may count on the same free memory. The job that starts second then gets an error and is
// placed again. If force is true, the reservation cannot fail.
func (r *jobRun) reserveMemory(from *ledger.State, force bool) (release func(), err error) {
	n, shards := r.node, from.Shards(r.pipe.Shards)
	held := from.Or(r.rec.Owners).Replicas(n.opts.Name)
	one := r.pipe.Holds(1, shards)
	r.takes.Store(r.pipe.Takes(held, shards))
	setLocked := func(bytes int64) {
		n.holds.Add(bytes - r.holds.Swap(bytes))
		workers := int64(0)
		if bytes > 0 {
			workers = r.pipe.WorkersBytes(n.opts.TrainingMachines)
		}
		n.workers.Add(workers - r.workers.Swap(workers))
	}

	n.reserving.Lock()
	defer n.reserving.Unlock()
	want := r.running + one
	if !force {
		want = max(want, one*int64(held))
		if free, takes := n.memoryFor(r), r.pipe.Takes(held, shards); free > 0 && want > r.holds.Load() && takes > free {
			return nil, fmt.Errorf("the job's shards take about %s on %s, and other jobs leave %s", measure.FormatBytes(takes), n.opts.Name, measure.FormatBytes(free))
		}
	}
	r.running += one
	setLocked(max(want, r.holds.Load()))
	return func() {
		n.reserving.Lock()
		defer n.reserving.Unlock()
		r.running -= one
		setLocked(r.running)
	}, nil
}
