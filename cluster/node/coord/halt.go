package coord

import (
	"fmt"
	"time"
)

// Unsendable halts the job because a message of the coordinator can never be sent.
func (c *Coordinator) Unsendable(why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if c.requestHalt(fmt.Sprintf("the coordinator has a message that can never be sent: %v", why)) {
		c.decide(now)
	}
	return c.outs
}

// applyHalt clears the halt reason and any earlier request to resume, so that the job waits for a new request.
func (c *Coordinator) applyHalt() {
	c.clearHalt()
	c.recovery.cancelResume()
}
