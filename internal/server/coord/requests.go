package coord

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// RequestStop requests an orderly stop with a checkpoint: every shard promises not to close steps from some step on,
// and the coordinator then decides to stop at that step. It returns false if the job has already finished or halted;
// repeating the request is harmless. A job that has not started stops before its first step.
func (c *Coordinator) RequestStop(why string, now time.Duration) ([]Out, bool) {
	c.outs = c.outs[:0]
	if c.led.Finished || c.led.Halted {
		return nil, false
	}
	if c.stop.requestStay(why, now) {
		c.decide(now)
	}
	return c.outs, true
}

// RequestDiscard makes a job that is stopping or moving give up its checkpoint, and with it the steps since the latest
// one. It does nothing to any other job.
func (c *Coordinator) RequestDiscard(now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.stop.discard()
	c.decide(now)
	return c.outs
}

// RequestFinish requests that the job finishes after the given number of updates, or soon after if a shard has passed
// them. The job stops there with a checkpoint, and then counts as finished. The request only hastens another
// stop, and a rollback or a new coordinator cancels it. The caller therefore repeats it until the stop is decided.
func (c *Coordinator) RequestFinish(updates uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.stop.requestFinish(updates, now)
	return c.outs
}

// RequestResume resumes a stopped or halted job from its latest checkpoint, on a new timeline. If from is not empty, it
// selects another checkpoint by its step, or [FromStart]. That works for any job that has started, even one that is
// running, has finished or is waiting for an unreadable checkpoint.
func (c *Coordinator) RequestResume(from string, now time.Duration) ([]Out, error) {
	c.outs = c.outs[:0]
	if err := c.recovery.requestResume(from); err != nil {
		return nil, err
	}
	c.noteResume(now)
	c.decide(now)
	return c.outs, nil
}

// RequestRebalance starts spreading a running job's shards evenly over the current servers. done is true if they are
// already balanced; otherwise the caller should repeat the request until it is.
func (c *Coordinator) RequestRebalance(now time.Duration) (outs []Out, done bool, err error) {
	return c.rebalance(stopToMove, "asked to rebalance", now)
}

// RequestRebalanceAfterStep is like [Coordinator.RequestRebalance] for a caller that can wait. The move does not give up
// on live workers, and hastens no other stop. It first waits for a missing worker, so the caller must repeat the request.
func (c *Coordinator) RequestRebalanceAfterStep(now time.Duration) (outs []Out, done bool, err error) {
	return c.rebalance(stopToSpread, spreadReason, now)
}

func (c *Coordinator) rebalance(kind stopKind, why string, now time.Duration) (outs []Out, done bool, err error) {
	c.outs = c.outs[:0]
	if state := c.stop.jobState(); state != watch.Running {
		return nil, false, fmt.Errorf("the job is %s: its shards are rebalanced whenever it starts or resumes", state)
	}
	if !kind.isPatient() {
		c.stop.noteAwaited()
	}
	if c.stop.underway() || !c.placement.servers.Gathered(now) || len(c.placement.unheard(now)) > 0 {
		return nil, false, nil
	}
	if kind == stopToSpread && c.handovers.expected(now) {
		return nil, false, nil
	}
	nodes, err := c.placement.fitShards(len(c.shards.all), c.led.Newest(), now)
	if err != nil || slices.Equal(nodes, c.placement.placed.Nodes()) {
		return nil, err == nil, err
	}
	if kind != stopToSpread || !c.workers.lacksWorker() || !c.stop.postponeSpread(now) {
		c.stop.requestSoon(kind, why, now)
	}
	return c.outs, false, nil
}

// RequestShards is like [Coordinator.RequestResume], but also changes the number of shards, which the driver has
// validated. A running job stops at a checkpoint and resumes with the new number.
func (c *Coordinator) RequestShards(shards int, from string, now time.Duration) ([]Out, error) {
	c.outs = c.outs[:0]
	_, err := c.placement.fitShards(shards, c.led.Newest(), now)
	if err != nil && !errors.Is(err, errNoServer) && c.placement.servers.Gathered(now) {
		return nil, err
	}
	if err := c.recovery.checkSplit(shards, from); err != nil {
		return nil, err
	}
	was := c.placement.reshard
	c.placement.requestShards(shards)
	if from != "" || c.stop.jobState() != watch.Running {
		outs, err := c.RequestResume(from, now)
		if err != nil {
			c.placement.requestShards(was)
		}
		return outs, err
	}
	c.stop.noteAwaited()
	if shards != len(c.shards.all) && !c.stop.underway() {
		c.stop.requestSoon(stopToMove, fmt.Sprintf("asked for %d shards", shards), now)
	}
	return c.outs, nil
}

// RequestRemove requests that the named client's number is freed, and reports whether that has been decided. ban keeps
// the name from registering again. A new coordinator forgets the request, so the caller repeats it until it is done.
func (c *Coordinator) RequestRemove(name string, ban bool, now time.Duration) (outs []Out, done bool, err error) {
	c.outs = c.outs[:0]
	if c.clients == nil {
		return nil, false, fmt.Errorf("job %q has no registered clients", c.cfg.Job)
	}
	if done, err := c.clients.requestRemove(name, ban, now); done || err != nil {
		return nil, done, err
	}
	c.decide(now)
	return c.outs, false, nil
}

// RequestSteer takes a reply of the steering process, unless it is nil or outdated, and returns the question that is
// still open, or nil. The first reply to a question counts.
func (c *Coordinator) RequestSteer(reply *round.Reply, now time.Duration) ([]Out, *round.Question, error) {
	c.outs = c.outs[:0]
	if c.clients == nil || !c.cfg.Steered {
		return nil, nil, fmt.Errorf("job %q is not steered", c.cfg.Job)
	}
	taken, err := c.clients.takeReply(reply, now)
	if err != nil {
		return nil, nil, err
	}
	if taken {
		c.decide(now)
	}
	return c.outs, c.clients.question(now), nil
}
