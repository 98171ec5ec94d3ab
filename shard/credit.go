package shard

import "tributary/internal/core/round"

// Flow control bounds the memory of staged contributions (C14). For each step that may be staged, each rank has room
// for Config.Window chunks, and no rank can use another's. Every acknowledgement carries this credit to the worker, but
// the shard enforces the limit itself.
//
// If chunks are applied individually, the room belongs to the first Window chunks that have not taken the step. Workers
// send chunks in ascending order, so a worker that respects its credit is never refused, even when it continues another
// worker's step, and the staged chunks are always those that the next updates need. The same holds for the chunks that are
// not aggregated yet, in the steps of preaggregate.go. In other atomic steps all chunks are staged, as the memory budget
// assumes, and the window bounds only the chunks in flight.

// front caches the first chunk that has not yet taken a step.
type front struct {
	step  uint64
	chunk int
}

// hasRoom reports whether the flow control window admits a contribution to step t of chunk ci.
func (s *Shard) hasRoom(ci int, t uint64) bool {
	switch {
	case s.cfg.Window == 0:
		return true
	case s.preaggregates():
		return ci < s.in.aggregatedChunks(t)+s.cfg.Window
	}
	return s.traits.Atomic || s.in.inWindow(s.closer, ci, t)
}

// inWindow reports whether chunk ci is among the first Window chunks that have not taken step t.
func (g *staging) inWindow(at round.Closer, ci int, t uint64) bool {
	f := &g.fronts[t%g.depth]
	if f.step != t {
		*f = front{step: t}
	}
	for f.chunk < ci && at.Version(f.chunk) > t {
		f.chunk++
	}
	before := 0
	for i := f.chunk; i < ci && before < g.cfg.Window; i++ {
		if at.Version(i) <= t {
			before++
		}
	}
	return before < g.cfg.Window
}
