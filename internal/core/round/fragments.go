package round

import "tributary/internal/core/ledger"

// fragmented is the [Closer] of a job with fragments. Updates belong to learners, not to ranks, so the shard holds them
// separately until a decision lists them. The version of every chunk is the number of applied rounds.
type fragmented struct{ lockstep }

func (c *fragmented) Traits() Traits { return Traits{Atomic: true, Named: true} }

// Retry reports the open round's updates to the coordinator once the previous round is applied and there is memory for
// a checkpoint. It checks this first because a round cannot be delayed once it is decided.
func (c *fragmented) Retry() {
	if t := c.open[0]; t == c.version[0] && c.CanSave(t, All) {
		c.Report(All, t)
	}
}

func (c *fragmented) Staged(int, int, uint64) { c.Retry() }
func (c *fragmented) Continue(Step)           { c.Retry() }

func (c *fragmented) Decided(d *ledger.Decision) {
	if d.Kind == ledger.Close {
		c.closeNamed(d)
	}
}
