package coord

import (
	"time"
)

// wake starts a call by advancing the clock to now. It extends every timeout by the time in which the coordinator could
// not receive from its peers.
func (c *Coordinator) wake(now time.Duration) {
	if c.disconnectedAt != 0 {
		c.placement.endCopyWait()
	}
	excused := c.advance(c.idle.entered, now)
	if excused == 0 {
		return
	}
	c.workers.delay(excused)
	c.shards.delay(excused)
	c.placement.delay(excused)
	c.stop.delay(excused)
	c.rounds.delay(excused)
	c.clients.delay(excused)
	c.learners.delay(excused)
	c.idle.delay(excused, now)
}
