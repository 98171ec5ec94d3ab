package coord

import (
	"time"

	"tributary/protocol"
)

// deserted reports whether the next step needs a rank that has no live worker and cannot be reassigned.
func (c *Coordinator) deserted(now time.Duration) bool {
	switch {
	case now-c.started < min(2*c.cfg.WorkerTimeout, longestSettling):
		return false
	case c.clients != nil:
		return !c.led.Open && c.clients.tooFew()
	case c.cfg.OnLoss != protocol.Wait:
		return !c.HasWorkers()
	}
	for r, m := range c.led.Ranks {
		if w := c.workers.byName[m.Worker]; c.led.In(r) && (w == nil || !w.alive) {
			return true
		}
	}
	return false
}
