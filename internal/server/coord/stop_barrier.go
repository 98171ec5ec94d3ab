package coord

import "slices"

// A barrier uses the promises of a stop to make all shards wait before one step. Workers are not told, and keep computing.

// setBarrier asks the shards to wait before the given step. With 0 it lets them continue.
func (st *stopping) setBarrier(step uint64) { st.barrier = step }

// holdsAtBarrier reports whether the shards are to wait at a barrier. A stop has priority.
func (st *stopping) holdsAtBarrier() bool { return st.barrier != 0 && st.trains() }

// atBarrier reports whether every shard waits at the barrier, and can be handed over.
func (st *stopping) atBarrier() bool {
	isElsewhere := func(p promise) bool { return p.answered != st.hold.n || !p.held || !p.reached }
	return st.holdsAtBarrier() && st.hold.step == st.barrier && !slices.ContainsFunc(st.promises, isElsewhere)
}

// applyHandover ends the barrier. The new replicas have made no promise, so a stop must ask again.
func (st *stopping) applyHandover() {
	st.setBarrier(0)
	st.lead = 0
	st.askAnew()
}
