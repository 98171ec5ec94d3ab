package round

import "tributary/ledger"

// decided reports whole contributions to the coordinator, whose [Members] decide with which of
// them a step closes.
type decided struct{ lockstep }

func (c *decided) Traits() Traits { return Traits{Atomic: true, Lockstep: true, Named: true} }

// Staged waits for what a checkpoint needs, too: once a step is decided it cannot be held back.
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

// closeNamed closes the open step with the members of a Close. This shard reported all of them, so they are here.
func (l *lockstep) closeNamed(d *ledger.Decision) {
	if d.Timeline == l.Ledger.Timeline && d.Step == l.open[0] {
		l.Select(d.Step, d.Ranks[:min(len(d.Ranks), l.Ranks)]) // a peer may send anything
		l.close(Step{d.Step, l.allChunks(), All})
	}
}
