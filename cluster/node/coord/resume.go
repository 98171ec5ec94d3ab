package coord

import (
	"fmt"
	"time"

	"tributary/comm/wire"
)

// RequestResume resumes a stopped or halted job from its latest checkpoint, on a new timeline. If from is not empty, it
// selects another checkpoint by its step, or [FromStart]. That works for any job that has started, even one that is
// running, has finished or is waiting for an unreadable checkpoint.
func (c *Coordinator) RequestResume(from string, now time.Duration) ([]Out, error) {
	c.outs = c.outs[:0]
	if err := c.recovery.requestResume(from); err != nil {
		return nil, err
	}
	c.restartWaits(now)
	c.decide(now)
	return c.outs, nil
}

// deferJoin tells a worker to retry later if it joins before a resumed job has its new timeline. Otherwise the worker
// would learn that the job has ended.
func (c *Coordinator) deferJoin(m *wire.Message, now time.Duration) {
	if m.Kind != wire.Join {
		return
	}
	why := fmt.Sprintf("waiting for job %q, which is being resumed", c.cfg.Job)
	if w := c.waiting(now); w != nil {
		why += " and waits for " + w.Text
	}
	c.turnAway(m.Worker, m.Seq, wire.ErrBusy, 500, why)
}
