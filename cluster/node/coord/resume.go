package coord

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/watch"
)

// RequestResume resumes a stopped or halted job from its latest checkpoint, on a new timeline. If from is not empty, it
// selects another checkpoint by its step, or [FromStart]. That works for any job that has started, even one that is
// running, has finished or is waiting for an unreadable checkpoint.
func (c *Coordinator) RequestResume(from string, now time.Duration) ([]Out, error) {
	c.outs = c.outs[:0]
	if err := c.requestResume(from); err != nil {
		return nil, err
	}
	c.restartWaits(now)
	c.decide(now)
	return c.outs, nil
}

// requestResume implements [Coordinator.RequestResume].
func (c *Coordinator) requestResume(from string) error {
	led := &c.led
	resumable := led.Timeline > 0
	if from == "" {
		resumable = led.Stopped && !led.Moving && !led.Finished
	}
	if !resumable && !led.Halted {
		return errors.New("the job is neither stopped nor halted")
	}
	ended := (led.AtStop() || led.Finished) && !led.Halted
	needsTimeline := len(c.damaged) > 0 || c.placement.reshard != 0 || c.shards.blockedOnDisk()
	if c.budgetSpent() && ended && !needsTimeline {
		return errors.New(watch.NoBudget(c.cfg.Job))
	}
	if from != "" {
		id, ok := c.checkpointAt(from)
		if !ok {
			return fmt.Errorf("no checkpoint at step %s: resume --from %s", from, cmp.Or(c.choices(), FromStart))
		}
		c.from = &id
	}
	c.resume = true
	clear(c.damaged) // the files may have been repaired
	return nil
}

// cancelResume forgets the request to resume.
func (c *Coordinator) cancelResume() {
	c.resume = false
	c.from = nil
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

// FromStart is the value of --from that resumes a job from its initial parameters instead of a checkpoint's step.
const FromStart = "start"

// checkpointAt returns the newest checkpoint whose number of updates is from, or the initial state for [FromStart]. It
// also finds checkpoints of abandoned timelines, and prefers one that has all ranks at that step.
func (c *Coordinator) checkpointAt(from string) (found ledger.CheckpointID, ok bool) {
	if from == FromStart {
		return ledger.CheckpointID{}, true
	}
	for _, id := range slices.Backward(slices.Concat(c.led.Left, c.led.Cuts)) {
		switch {
		case fmt.Sprint(c.userStep(id)) != from && fmt.Sprint(c.cfg.Progress(id.Step)) != from: // as its files are named
		case c.led.Slowest(id) == id.Step:
			return id, true
		case !ok:
			found, ok = id, true
		}
	}
	return found, ok
}

// choices returns the steps that the job can resume from, newest first and separated by "|", for use in messages.
func (c *Coordinator) choices() string {
	var steps []string
	for _, id := range slices.Backward(slices.Concat(c.led.Left, c.led.Cuts)) {
		if step := fmt.Sprint(c.userStep(id)); c.damaged[id] == "" && !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	if c.damaged[ledger.CheckpointID{}] == "" {
		steps = append(steps, FromStart)
	}
	return strings.Join(steps, "|")
}
