package round

import "tributary/ledger"

// fragmented closes the rounds of a job with fragments. Updates belong to learners, not to ranks,
// so the shard keeps them aside until a decision names them. Versions count rounds here, in all chunks.
type fragmented struct{ lockstep }

func (c *fragmented) Traits() Traits { return Traits{Atomic: true, Named: true} }

// Retry reports updates only when the round before is applied and a checkpoint has room: a round
// that is decided cannot be held back.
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
