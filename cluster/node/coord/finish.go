package coord

import (
	"time"

	"tributary/ledger"
)

// finishReason is the reason of a stop that [Coordinator.RequestFinish] has requested.
const finishReason = "a worker ends the training"

// RequestFinish requests that the job finishes after the given number of updates, or soon after if a shard has passed
// them. The job stops there with a checkpoint, and then counts as finished. The request has no effect during another
// stop, and a rollback or a new coordinator cancels it. The caller therefore repeats it until the stop is decided.
func (c *Coordinator) RequestFinish(updates uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wantFinish(updates, now)
	return c.outs
}

// wantFinish implements [Coordinator.RequestFinish].
func (c *Coordinator) wantFinish(updates uint64, now time.Duration) {
	if !c.trains() {
		return
	}
	at := max(min(updates, c.cfg.Steps)*c.cfg.Phases, c.led.Next, c.shards.reached())
	c.request(stopRequest{kind: stopToFinish, why: finishReason, at: at})
	c.askHold(now)
}

// dueFinish returns the decision that finishes a job whose last checkpoint is recorded, or nil.
func (c *Coordinator) dueFinish() *ledger.Decision {
	if at := c.led.SavedSteps(); at == c.cfg.Steps && at > 0 || c.led.Final && c.led.AtStop() {
		return &ledger.Decision{Kind: ledger.Finish, Step: at}
	}
	return nil
}
