package coord

import "time"

// wake starts a call by advancing the clock to now. It extends every timeout by the time in which the coordinator could
// not receive from its peers.
func (c *Coordinator) wake(now time.Duration) {
	c.awake = now
	if c.disconnectedAt != 0 {
		c.uncopied = 0
	}
	excused := c.listener.Advance(c.disconnectedAt == 0 && !c.idle.entered, now)
	if excused == 0 {
		return
	}
	delay := func(t *time.Duration) { *t = min(*t+excused, now) }
	delay(&c.started)
	c.members.Delay(excused)
	c.servers.Delay(excused)
	if c.learners != nil {
		c.learners.calls.Delay(excused)
	}
	if c.clients != nil && c.clients.evaluation != nil {
		delay(&c.clients.evaluation.began)
	}
	for _, t := range []*time.Duration{&c.uncopied, &c.stop.since} {
		if *t != 0 {
			delay(t)
		}
	}
	if !c.idle.entered {
		delay(&c.idle.since)
	}
	for _, w := range c.workers {
		delay(&w.seen)
	}
	for i := range c.shards {
		delay(&c.shards[i].seen)
		if lag := &c.shards[i].lag; lag.reported != 0 {
			delay(&lag.reported)
			delay(&lag.since)
		}
	}
}

// timedOut reports whether a worker has been silent for too long. A short timeout can pass before a dead connection is
// noticed, so the connection must also have delivered something late in that time.
func (c *Coordinator) timedOut(w *worker, now time.Duration) bool {
	return now-w.seen > c.cfg.WorkerTimeout && c.listener.WorkedAfter(w.seen+c.cfg.WorkerTimeout/2)
}
