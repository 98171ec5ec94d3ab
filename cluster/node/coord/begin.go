package coord

import (
	"cmp"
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

// dueTimeline returns the decision that starts a new timeline, or nil if none is needed. One is needed when all of a
// shard's servers restarted or were lost (with their in-memory state), when the base checkpoint is damaged, when a stopped job
// resumes or moves, or when an operator gives up the checkpoint of a stop. It returns a halt if no checkpoint is
// usable.
func (c *Coordinator) dueTimeline(now time.Duration) *ledger.Decision {
	c.stop.reviewDiscard()
	resumes := c.resume && (c.from != nil || !c.stop.saving()) // A stop must first save its steps.
	needed := c.damaged[c.led.Base] != "" || resumes || c.stop.back || c.placement.broken(now) || c.placement.moveDue(now)
	if !needed {
		return nil
	}
	from, ok := c.newestWhole()
	if c.from != nil {
		from, ok = *c.from, true
	}
	if !ok {
		last := c.led.Newest()
		what, or := fmt.Sprintf("the last checkpoint, at step %d, is", c.userStep(last)), ""
		if last == (ledger.CheckpointID{}) {
			what = "the initial parameters are"
		}
		if steps := c.choices(); steps != "" {
			or = "; or resume it from another checkpoint with --from " + steps
		}
		return &ledger.Decision{Kind: ledger.Halt, Reason: fmt.Sprintf("%s damaged: %s. Put a copy of the file in its place and resume the job%s", what, c.damaged[last], or)}
	}
	d := c.placement.begin(from, now)
	if d == nil {
		return nil
	}
	d.Paused = (c.led.Stopped || c.stop.back) && !c.resume
	lostFinalSteps := c.led.Final && c.led.Slowest(from) != c.led.StopAt
	if lostFinalSteps && !c.stop.back { // The workers repeat the lost steps, and ask again.
		d.Paused = false
	}
	if d.Paused && c.stop.moving() {
		d.Paused = c.placement.stranded(now)
		d.Move = d.Paused
	}
	if c.stop.back && d.Paused {
		d.Reason = fmt.Sprintf("%s; the steps up to %d could not be saved", cmp.Or(c.stop.why, c.led.Reason), c.cfg.Progress(c.shards.reached()))
	}
	return c.placement.withNumerics(c.placement.addBackups(d, now))
}

// newestWhole returns the newest undamaged checkpoint to resume from. It skips damaged checkpoints, but ok is false if
// all retained ones are damaged: the operator may have a copy, or may not want to start over. ok is also false if a
// finished job's last checkpoint, which is its model, is damaged.
func (c *Coordinator) newestWhole() (from ledger.CheckpointID, ok bool) {
	checkpoints := c.led.Cuts
	for len(checkpoints) > 0 && c.damaged[checkpoints[len(checkpoints)-1]] != "" {
		checkpoints = checkpoints[:len(checkpoints)-1]
	}
	switch {
	case len(c.led.Cuts) == 0: // user-supplied initial parameters can be damaged too
		return ledger.CheckpointID{}, c.damaged[ledger.CheckpointID{}] == ""
	case len(checkpoints) == 0, c.led.Finished && len(checkpoints) < len(c.led.Cuts):
		return ledger.CheckpointID{}, false
	}
	return checkpoints[len(checkpoints)-1], true
}

// applyBegin resets the coordinator's state for the new timeline that d starts.
func (c *Coordinator) applyBegin(d *ledger.Decision) {
	c.stop.applyBegin(d, c.resume)
	c.clearHalt()
	if !d.Paused { // A request to resume outlasts a timeline that was already proposed as paused.
		c.cancelResume()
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
