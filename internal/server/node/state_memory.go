package node

import (
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
	"tributary/measure"
	"tributary/shard"
)

// countStatesEvery is the shortest time between two counts of a shard's states.
const countStatesEvery = 50 * time.Millisecond

// stateMemory accounts for the states of one shard that its job's plan does not foresee, such as those of a script's own
// optimizer. The shard's goroutine uses it.
type stateMemory struct {
	job    *jobRun
	bytes  int64         // what this shard has added to the job's and the node's counts
	due    time.Duration // when the shard's states are counted again
	excess string        // how the server exceeds its capacity; empty if it does not
}

// observe counts the states of sh, one of the job's shards, if that is due. If they exceed the server's capacity, it adds
// that to the reports among outs.
func (m *stateMemory) observe(sh *shard.Shard, shards int, outs []shard.Out, now time.Duration) {
	if pipe := m.job.pipe; pipe.RankState && now >= m.due {
		m.due = now + countStatesEvery
		m.set(max(0, sh.StateBytes()-pipe.StateBytes/int64(shards)))
	}
	for i := range outs {
		if outs[i].H.Kind == wire.Report {
			outs[i].H.Excess = m.excess
		}
	}
}

// set records that the shard's unforeseen states take the given bytes, and logs the job's first excess on this server.
// A shard without such states reports the excess too, because they may all be in backups, which send no reports.
func (m *stateMemory) set(bytes int64) {
	r, n := m.job, m.job.node
	own, all := r.states.Add(bytes-m.bytes), n.states.Add(bytes-m.bytes)
	m.bytes, m.excess = bytes, ""
	needs := protocol.ProcessBytes(n.holds.Load()) + all
	if own <= protocol.MaxStateBytes || n.memoryFor(r) == 0 || needs <= n.opts.Memory {
		return
	}
	m.excess = fmt.Sprintf("%s needs about %s, of which the states of this job's ranks take %s, and its --capacity is %s",
		n.opts.Name, measure.FormatBytes(needs), measure.FormatBytes(own), measure.FormatBytes(n.opts.Memory))
	if !r.exceeded.Swap(true) {
		r.log.Warn(m.excess + ". " + protocol.ExcessHint)
	}
}

// offerFor returns the memory that this server reports to the coordinator of the job r. It is that of [Node.memoryFor]
// without the unforeseen states of other jobs. Those states keep further shards away, but never the ones that the job
// has here, because no placement has counted them.
func (n *Node) offerFor(r *jobRun) int64 {
	free, others := n.memoryFor(r), n.states.Load()-r.states.Load()
	if free == 0 || others <= 0 {
		return free
	}
	return max(1, free-others, min(free, r.takes.Load()))
}
