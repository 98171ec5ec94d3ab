package coord

import (
	"time"
)

// RequestFinish requests that the job finishes after the given number of updates, or soon after if a shard has passed
// them. The job stops there with a checkpoint, and then counts as finished. The request has no effect during another
// stop, and a rollback or a new coordinator cancels it. The caller therefore repeats it until the stop is decided.
func (c *Coordinator) RequestFinish(updates uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.stop.requestFinish(updates, now)
	return c.outs
}
