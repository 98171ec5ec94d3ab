package coord

import (
	"slices"
	"time"

	"tributary/protocol"
	"tributary/round"
)

// aloneFor is how long a job that is to stop waits for a worker to come back before
// what was done since the newest cut is given up.
const aloneFor = 5 * time.Second

// longestSettling bounds how long a new coordinator waits for heartbeats before it stops a job at the step where it stands,
// which loses nothing. The timeout of DiLoCo learners would make that minutes.
const longestSettling = 4 * time.Second

// standStill looks after a job that is to stop and has nobody left to bring it to
// the step it was to stop at. It stops where it stands if all shards stand at the same
// step. Else somebody's contribution to a step reached some shards and not others, and
// it can only go back to its newest cut.
func (c *Coordinator) standStill(now time.Duration) {
	wanted := c.stop.wanted || c.led.Stopped && !c.led.AtStop()
	age, settling := now-c.started, 2*c.cfg.WorkerTimeout
	if !wanted || c.led.Timeline == 0 || c.led.Halted || c.led.Finished || !c.unserved() || age < min(settling, longestSettling) {
		// With a worker the job goes on to where it was to stop.
		c.stop.alone, c.stop.back, c.stop.wanted = 0, false, c.stop.wanted && !c.led.Stopped || c.stays()
		return
	}
	if c.stop.alone == 0 {
		c.stop.alone = max(now, 1)
	}
	at, even := c.reached(), true
	for i := range c.shards {
		even = even && c.shards[i].lo == at
	}
	even = even && at%c.cfg.Phases == 0 && (c.cfg.Closing.Who != round.Decided || at == c.led.Next)
	switch {
	case even && c.led.Stopped && c.led.StopAt == at:
		c.stop.alone, c.stop.back = 0, false // its cut is being written
	case now-c.stop.alone > aloneFor && age > settling+aloneFor:
		c.stop.back = true
	case even && (!c.stop.wanted || c.stop.at != at):
		if c.led.Stopped {
			c.stop.why, c.stop.move = c.led.Reason, c.moving()
		}
		c.stop.wanted, c.stop.at, c.stop.lead = true, at, 0
		c.stop.hold.step = protocol.Latest // whatever was promised for this step before is void
		for i := range c.shards {
			c.shards[i].held = false
		}
	}
}

// unserved reports whether the next step waits for a rank that nobody serves or is
// going to.
func (c *Coordinator) unserved() bool {
	if c.cfg.OnLoss != protocol.Wait {
		return !slices.ContainsFunc(c.order, func(w *worker) bool { return w.alive })
	}
	for r, m := range c.led.Ranks {
		if w := c.workers[m.Worker]; c.led.In(r) && (w == nil || !w.alive) {
			return true
		}
	}
	return false
}

// reached is the highest step that some shard has reached.
func (c *Coordinator) reached() (step uint64) {
	for i := range c.shards {
		step = max(step, c.shards[i].hi)
	}
	return step
}
