package coord

import (
	"fmt"
	"time"

	"tributary/ledger"
)

// dueStart returns the next decision that starts a job: the first rank assignment, and then the first timeline. It
// returns nil while it waits for workers or servers, and a halt if no worker came within the start timeout.
func (c *Coordinator) dueStart(now time.Duration) *ledger.Decision {
	if c.clients != nil {
		return c.clients.dueStart(now)
	}
	patient := now-c.started < c.cfg.StartTimeout || c.cfg.StartTimeout == 0
	if patient && len(c.workers.order) < c.cfg.Workers {
		return nil
	}
	alive := c.workers.alive()
	if patient && len(alive) < c.cfg.Workers {
		return nil
	}
	if len(alive) == 0 {
		return &ledger.Decision{Kind: ledger.Halt, Reason: fmt.Sprintf("no worker came within %v", c.cfg.StartTimeout)}
	}
	if c.led.View == 0 {
		ranks, out := c.workers.assign(make([]ledger.Member, c.cfg.Ranks), alive)
		return &ledger.Decision{Kind: ledger.View, View: 1, Ranks: ranks, Out: out}
	}
	return c.placement.beginFirst(now)
}

// applyBegin resets the coordinator's state for the new timeline that d starts.
func (c *Coordinator) applyBegin(d *ledger.Decision) {
	c.stop.applyBegin(d, c.recovery.resume)
	c.clearHalt()
	if !d.Paused { // A request to resume outlasts a timeline that was already proposed as paused.
		c.recovery.cancelResume()
	}
	c.placement.applyBegin(d)
	if c.clients != nil {
		c.clients.dropEvaluation()
	}
	c.resetTimeline()
}

// resetTimeline makes the parts forget what they knew about the previous timeline.
func (c *Coordinator) resetTimeline() {
	c.shards.reset()
	c.placement.reset()
	c.stop.reset()
	c.learners.reset()
}
