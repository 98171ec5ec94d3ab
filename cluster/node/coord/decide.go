package coord

import (
	"time"

	"tributary/ledger"
)

// recallAgain is how long the coordinator waits for a read of the job's record before it requests it again.
const recallAgain = time.Second

// decide proposes the first decision that is due, if none is in flight.
func (c *Coordinator) decide(now time.Duration) {
	if c.store.pending != nil || c.outdated(now) {
		return
	}
	d := c.due(now)
	if d == nil {
		// A previous coordinator, or one that does not know that it was replaced, may have made further decisions.
		if c.led.Ask(now, recallAgain) > 0 {
			c.output(Out{Kind: Recall})
		}
		return
	}
	c.store.propose(d, c.record(d), now)
	c.stop.noteProposal(d)
}

// due returns the next decision that the current state requires, or nil. The order of the checks matters: a new
// timeline takes precedence over any decision that would act on the old one.
func (c *Coordinator) due(now time.Duration) *ledger.Decision {
	if !c.Leads() {
		return c.store.dueLead()
	}
	if d := c.clients.dueRemove(); d != nil {
		return d
	}
	if c.led.Halted && !c.recovery.resume {
		return c.recovery.dueWhileHalted(now)
	}
	if d := c.recovery.dueHalt(); d != nil {
		return d
	}
	if c.led.Timeline == 0 {
		if d := c.stop.due(); d != nil || c.led.Stopped && !c.recovery.resume {
			return d
		}
		return c.dueStart(now)
	}
	// A finished job also gets a new timeline when a server is lost, so that its model stays readable.
	if d := c.recovery.dueTimeline(now); d != nil || c.led.Finished {
		return d
	}
	if d := c.placement.dueFailover(now); d != nil {
		return d
	}
	if d := c.dueView(now); d != nil {
		return d
	}
	if d := c.clients.dueSteer(now); d != nil {
		return d
	}
	if d := c.dueCheckpoint(now); d != nil {
		return d
	}
	if d := c.stop.due(); d != nil {
		return d
	}
	if d := c.dueClose(now); d != nil {
		return d
	}
	if d := c.rounds.dueCount(); d != nil {
		return d
	}
	if d := c.dueOpen(now); d != nil {
		return d
	}
	return c.stop.dueFence()
}
