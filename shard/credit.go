package shard

import "tributary/round"

// What contributions take in a shard's memory is bounded before any of them comes
// (C14): each rank has, for each step that may be staged, room for Config.Window
// chunks, and no rank can use up another's. A worker learns its share with every
// acknowledgement and keeps to it. The shard does not rely on that.
//
// Where chunks are applied as they come, the room is that of the first Window chunks
// that still lack the step. A worker sends its chunks in ascending order, so one that
// keeps to its share never meets this bound, not even when it goes on with what
// another one has begun; and what fills the room is what the next updates need. Where
// a step closes as a whole, all of it is staged, which the job's memory was reckoned
// for, and windows bound only what is on its way.

// front is where the chunks begin that still lack a step.
type front struct {
	step  uint64
	chunk int
}

// hasRoom reports whether there is room for a contribution to step t of chunk ci.
func (g *staging) hasRoom(at round.Closer, ci int, t uint64) bool {
	if g.cfg.Window == 0 {
		return true
	}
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
