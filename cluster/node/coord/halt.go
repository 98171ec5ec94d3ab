package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
)

// Unsendable halts the job because a message of the coordinator can never be sent.
func (c *Coordinator) Unsendable(why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if c.requestHalt(fmt.Sprintf("the coordinator has a message that can never be sent: %v", why)) {
		c.decide(now)
	}
	return c.outs
}

// dueHalt returns the decision that halts an unfinished job after an unrecoverable error, or nil.
func (c *Coordinator) dueHalt() *ledger.Decision {
	switch {
	case c.led.Finished:
		return nil
	case c.halt == "":
		return c.stop.dueFullHalt()
	}
	return &ledger.Decision{Kind: ledger.Halt, Reason: c.halt}
}

// applyHalt clears the halt reason and any earlier request to resume, so that the job waits for a new request.
func (c *Coordinator) applyHalt() {
	c.clearHalt()
	c.cancelResume()
}

// dueWhileHalted returns the decision that takes a halted job off servers that have failed or are leaving, or nil. The
// job stays halted. A new timeline loses nothing, because a resume starts from the same checkpoint.
func (c *Coordinator) dueWhileHalted(now time.Duration) *ledger.Decision {
	if c.led.Timeline == 0 || c.led.Finished {
		return nil
	}
	if c.placement.broken(now) || c.placement.moveDue(now) {
		if d := c.placement.begin(c.led.Newest(), now); d != nil {
			d.Paused = true
			d.Halted = true
			return c.placement.addBackups(d, now)
		}
	}
	return c.placement.dueFailover(now)
}
