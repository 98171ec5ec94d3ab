package round

import "tributary/internal/core/ledger"

// decided is the [Closer] for steps that the coordinator closes. It reports complete contributions to the coordinator,
// where [Members] decides which of them the step includes.
type decided struct{ lockstep }

func (c *decided) Traits() Traits { return Traits{Atomic: true, Lockstep: true, Named: true} }

// Staged reports rank's contribution to the coordinator once it is complete and a checkpoint after step t would be
// possible. The second condition is checked now because a step cannot be delayed once it is decided.
func (c *decided) Staged(_, rank int, t uint64) {
	if t >= c.open[0] && c.Whole(t, rank) && c.CanSave(t, rank) {
		c.Report(rank, t)
	}
}

func (c *decided) Retry() {
	for rank := range c.Ranks {
		for ahead := range c.Depth {
			c.Staged(0, rank, c.open[0]+ahead)
		}
	}
}

func (c *decided) Continue(Step) {}

func (c *decided) Decided(d *ledger.Decision) {
	switch d.Kind {
	case ledger.View, ledger.Open:
		c.DropFormer()
	case ledger.Close:
		c.closeNamed(d)
	}
}

// closeNamed closes the open step with the contributors that the Close decision d lists. The shard holds all of their
// contributions, because it reported them.
func (l *lockstep) closeNamed(d *ledger.Decision) {
	if d.Timeline == l.Ledger.Timeline && d.Step == l.open[0] {
		l.Select(d.Step, d.Ranks[:min(len(d.Ranks), l.Ranks)]) // the length comes from a peer
		l.close(Step{d.Step, l.allChunks(), All})
	}
}
