package coord

import (
	"time"

	"tributary/ledger"
)

// recallAgain is how long reading the record may take.
const recallAgain = time.Second

// decide proposes the first decision that is due, if none is in flight.
func (c *Coordinator) decide(now time.Duration) {
	if c.pending != nil || c.outdated(now) {
		return
	}
	d := c.due(now)
	if d == nil {
		// A coordinator before this one, or one that does not know that it was
		// replaced, may have decided something more.
		if c.led.Ask(now, recallAgain) > 0 {
			c.outs = append(c.outs, Out{Kind: Recall})
		}
		return
	}
	d.N, d.Nonce = c.led.N+1, c.cfg.Nonce
	if d.Kind == ledger.Stop {
		c.stop.fence = d.N
	}
	if d.Timeline == 0 {
		d.Timeline = c.led.Timeline
	}
	c.pending, c.asked = d, now
	c.outs = append(c.outs, Out{Kind: Propose, Decision: d, Expect: c.revision, Tail: c.record(d).Encode()})
}

// due is the decision that the present state calls for, or nil. The order
// matters: a new timeline before everything that would act on the old one.
func (c *Coordinator) due(now time.Duration) *ledger.Decision {
	if !c.Leads() {
		return c.dueLead()
	}
	if c.led.Halted && !c.resume {
		return nil
	}
	if d := c.dueHalt(); d != nil {
		return d
	}
	if c.led.Timeline == 0 {
		if d := c.dueStop(); d != nil || c.led.Stopped && !c.resume {
			return d
		}
		return c.dueStart(now)
	}
	// A finished job, too, gets a new timeline when a server is lost: its
	// model can still be read.
	if d := c.dueTimeline(now); d != nil || c.led.Finished {
		return d
	}
	if d := c.dueView(now); d != nil {
		return d
	}
	if d := c.dueCut(now); d != nil {
		return d
	}
	if d := c.dueStop(); d != nil {
		return d
	}
	if d := c.dueClose(now); d != nil {
		return d
	}
	if d := c.dueCount(); d != nil {
		return d
	}
	if d := c.dueOpen(now); d != nil {
		return d
	}
	return c.dueFence()
}
