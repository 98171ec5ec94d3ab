package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
)

// Unsendable halts the job because a message of the coordinator can never be sent.
func (c *Coordinator) Unsendable(why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if c.halt == "" && !c.led.Halted {
		c.halt = fmt.Sprintf("the coordinator has a message that can never be sent: %v", why)
		c.decide(now)
	}
	return c.outs
}

// dueHalt ends the job when something went wrong that nobody can mend by going on.
func (c *Coordinator) dueHalt() *ledger.Decision {
	if c.halt == "" || c.led.Finished {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Halt, Reason: c.halt}
}

// takeHalt waits for somebody who wants to go on.
func (c *Coordinator) takeHalt() { c.halt, c.resume, c.from = "", false, nil }
