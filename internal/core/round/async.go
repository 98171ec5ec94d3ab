package round

import (
	"slices"

	"tributary/internal/core/ledger"
)

const noRank = -1

// async is the [Closer] of an asynchronous job. It applies each contribution as a separate update as soon as the shard
// has all of its chunks. Every rank counts its own steps.
type async struct {
	Site
	due     []uint64 // next step of each rank
	updates uint64
	// closed is the rank whose step has closed but is not applied yet, or noRank. Only one step closes at a time,
	// because the scalars of the next update depend on it.
	closed int
}

func (c *async) Traits() Traits { return Traits{Atomic: true} }

func (c *async) Staged(_, rank int, t uint64) {
	if c.closed == noRank && t < c.Limit() && c.Whole(t, rank) && !c.atBarrier(t) && c.CanSave(t, rank) {
		c.closed = rank
		c.Commit(Step{t, c.allChunks(), rank})
	}
}

// atBarrier reports whether step t must wait for slower ranks, because a checkpoint needs all ranks at the same step.
func (c *async) atBarrier(t uint64) bool {
	return c.CutEvery > 0 && t%c.CutEvery == 0 && slices.Min(c.due) < t
}

func (c *async) Retry() {
	for rank, t := range c.due {
		c.Staged(0, rank, t)
	}
}

func (c *async) Decided(d *ledger.Decision) {
	if d.Kind == ledger.View {
		c.DropFormer()
	}
}

func (c *async) Applied(s Step) { c.due[s.Rank], c.updates, c.closed = s.T+1, c.updates+1, noRank }
func (c *async) Continue(Step)  { c.Retry() }

func (c *async) Due(_, rank int) uint64            { return c.due[rank] }
func (c *async) Closed(_, rank int, _ uint64) bool { return c.closed == rank }
func (c *async) Steps() (lo, hi uint64)            { return slices.Min(c.due), slices.Max(c.due) }
func (c *async) Version(int) uint64                { return c.updates }
func (c *async) Versions() (lo, hi uint64)         { return c.updates, c.updates }

func (c *async) FirstOpen() uint64 {
	if c.closed == noRank {
		return slices.Max(c.due)
	}
	return max(slices.Max(c.due), c.due[c.closed]+1)
}

func (c *async) Level(int) (uint64, bool) {
	lo, hi := c.Steps()
	return lo, lo == hi
}

// Counters returns the number of updates, followed by each rank's number of steps.
func (c *async) Counters() []float64 {
	x := []float64{float64(c.updates)}
	for _, t := range c.due {
		x = append(x, float64(t))
	}
	return x
}

func (c *async) Restore(t uint64, counters []float64) bool {
	if len(counters) != 1+c.Ranks {
		return t == 0 // the initial checkpoint has no counters
	}
	c.updates = uint64(counters[0])
	for rank := range c.due {
		c.due[rank] = uint64(counters[1+rank])
	}
	return true
}
