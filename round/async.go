package round

import (
	"slices"

	"tributary/ledger"
)

const nobody = -1

// async makes an update of each contribution as soon as the shard has all of it. Every rank
// counts its own steps.
type async struct {
	Site
	due     []uint64 // by rank
	updates uint64
	// closed is the rank whose step is not applied yet, or nobody. The scalars of the next
	// update are known only then.
	closed int
}

func (c *async) Traits() Traits { return Traits{Atomic: true} }

func (c *async) Staged(_, rank int, t uint64) {
	if c.closed == nobody && t < c.Limit() && c.Whole(t, rank) && !c.atBarrier(t) && c.CanSave(t, rank) {
		c.closed = rank
		c.Commit(Step{t, c.allChunks(), rank})
	}
}

// atBarrier reports whether step t waits for the other ranks: a checkpoint has all at one step.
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

func (c *async) Applied(s Step) { c.due[s.Rank], c.updates, c.closed = s.T+1, c.updates+1, nobody }
func (c *async) Continue(Step)  { c.Retry() }

func (c *async) Due(_, rank int) uint64            { return c.due[rank] }
func (c *async) Closed(_, rank int, _ uint64) bool { return c.closed == rank }
func (c *async) Steps() (lo, hi uint64)            { return slices.Min(c.due), slices.Max(c.due) }
func (c *async) Version(int) uint64                { return c.updates }
func (c *async) Versions() (lo, hi uint64)         { return c.updates, c.updates }

func (c *async) FirstOpen() uint64 {
	if c.closed == nobody {
		return slices.Max(c.due)
	}
	return max(slices.Max(c.due), c.due[c.closed]+1)
}

func (c *async) Level(int) (uint64, bool) {
	lo, hi := c.Steps()
	return lo, lo == hi
}

// Counters are the number of updates, then the steps of each rank.
func (c *async) Counters() []float64 {
	x := []float64{float64(c.updates)}
	for _, t := range c.due {
		x = append(x, float64(t))
	}
	return x
}

func (c *async) Restore(t uint64, counters []float64) bool {
	if len(counters) != 1+c.Ranks {
		return t == 0 // the first parameters have none
	}
	c.updates = uint64(counters[0])
	for rank := range c.due {
		c.due[rank] = uint64(counters[1+rank])
	}
	return true
}
