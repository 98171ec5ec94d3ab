package coord

import (
	"time"

	"tributary/ledger"
	"tributary/protocol"
	"tributary/watch"
)

// A job whose embedding tables are full halts without losing a step. It first stops with a checkpoint, as it does for a
// move, so that its workers do not take the stop for the end of their work. The halt then takes the place of the move.

// stopWhenFull requests that stop once all shards have reached the lowest step at which one of them asks for it. No
// shard can pass that step, so it depends neither on timing nor on the number of shards.
func (c *Coordinator) stopWhenFull(now time.Duration) {
	if len(c.cfg.Tables()) == 0 || !c.trains() {
		return
	}
	at := uint64(protocol.Latest)
	for i := range c.shards.all {
		if s := &c.shards.all[i]; s.tablesFull > 0 {
			at = min(at, s.tablesFull-1)
		}
	}
	for i := range c.shards.all {
		if c.shards.all[i].lo < at {
			return
		}
	}
	c.request(stopRequest{kind: stopToHalt, why: c.cfg.FullReason(), at: max(c.shards.reached(), c.led.Next)})
	c.askHold(now)
}

// dueFullHalt returns the decision that halts a job which has stopped because its tables are full, or nil.
func (c *Coordinator) dueFullHalt() *ledger.Decision {
	if !c.led.AtStop() || c.decidedKind() != stopToHalt || c.led.SavedSteps() >= c.cfg.Steps {
		return nil
	}
	reason := c.led.Reason
	if e := c.shards.embeddings(); e != nil && c.cfg.IsFullReason(reason) { // The last steps may have added many rows.
		reason = c.cfg.FullReasonFor(e.Needed())
	}
	return &ledger.Decision{Kind: ledger.Halt, Reason: reason}
}

// describeFull corrects the status of a job that is stopping because its tables are full, since it will not move.
func (c *Coordinator) describeFull(s *watch.Status) {
	if s.State == watch.Running && c.currentKind() == stopToHalt {
		s.State = watch.Stopping
		s.Moving = ""
		s.Reason = "the embedding tables are full"
	}
}
