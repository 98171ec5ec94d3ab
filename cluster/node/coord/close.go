package coord

import (
	"time"

	"tributary/ledger"
	"tributary/round"
)

// dueClose returns the decision that closes or aborts the open step or round, or nil if the straggler policy is still
// waiting.
func (c *Coordinator) dueClose(now time.Duration) *ledger.Decision {
	if c.learners != nil {
		return c.learners.dueClose(now)
	}
	t := c.led.Next
	if c.cfg.Closing.Who != round.Decided || !c.rounds.members.IsOpen() || c.stop.ends(t) {
		return nil
	}
	if d := c.clients.dueVoid(); d != nil {
		return d
	}
	switch c.rounds.members.Due(now) {
	case round.Closes:
		if c.clients.delaysClose() {
			return nil
		}
		d := c.rounds.members.Close(c.shards.pulled)
		if c.shards.lackNoise(d) {
			return nil
		}
		if c.clients != nil {
			d.Evaluators = c.clients.evaluators(t)
			d.Steered = c.cfg.Steered
		}
		if c.rounds.members.Draws() {
			return c.rounds.closeOrHalt(d)
		}
		return d
	case round.Fails:
		if c.rounds.members.TooManyFailed() || c.rounds.allHere() {
			return c.rounds.abortOrHalt()
		}
	}
	return nil
}

// applyClose updates the coordinator's state after d has closed a step, and drops that step's staged contributions.
func (c *Coordinator) applyClose(d *ledger.Decision) {
	if c.learners != nil {
		c.learners.applyClose(d)
	}
	if c.led.Round != nil && c.clients != nil {
		c.clients.applyClose(d, c.rounds.outcomes(d))
	} else if c.led.Round != nil {
		c.output(Out{Kind: NoteRound, Round: c.rounds.outcomes(d)})
	}
	c.stop.applyClose(d)
	c.shards.dropStaged(func(x stagedAt) bool { return x.step <= d.Step })
}
