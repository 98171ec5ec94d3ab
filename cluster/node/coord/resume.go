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
)

// RequestResume lets a stopped or halted job go on from its latest checkpoint, on a
// new timeline. from, if not empty, names another one by its step, or [FromStart]:
// then any job goes there that has begun, also one that runs, has finished, or
// waits for a checkpoint that cannot be read.
func (c *Coordinator) RequestResume(from string, now time.Duration) ([]Out, error) {
	c.outs = c.outs[:0]
	if !c.led.Halted && (c.led.Timeline == 0 && from != "" || from == "" && (c.led.Finished || !c.led.Stopped || c.led.Moving)) {
		return nil, errors.New("the job is neither stopped nor halted")
	}
	if from != "" {
		id, ok := c.cutAt(from)
		if !ok {
			return nil, fmt.Errorf("no checkpoint at step %s: resume --from %s", from, cmp.Or(c.choices(), FromStart))
		}
		c.from = &id
	}
	c.resume = true
	clear(c.damaged) // they may have been mended
	c.started = now  // workers have the whole start timeout again
	c.decide(now)
	return c.outs, nil
}

// comeAgain puts off a worker that comes before the job that is resumed has a new timeline:
// it would hear that the job has ended.
func (c *Coordinator) comeAgain(m *wire.Message, now time.Duration) {
	if m.Kind != wire.Join {
		return
	}
	h := c.header(wire.Welcome)
	h.Worker, h.Seq, h.Code, h.RetryMillis = m.Worker, m.Seq, wire.ErrBusy, 500
	h.Text = fmt.Sprintf("waiting for job %q, which is being resumed", c.cfg.Job)
	if w := c.waiting(now); w != nil {
		h.Text += " and waits for " + w.Text
	}
	c.outs = append(c.outs, Out{Kind: ToWorker, Worker: m.Worker, H: h})
}

// FromStart stands for the initial parameters in place of a step.
const FromStart = "start"

// cutAt finds the newest cut at a step as people count, also one that was left
// behind.
func (c *Coordinator) cutAt(from string) (ledger.CutID, bool) {
	if from == FromStart {
		return ledger.CutID{}, true
	}
	for _, id := range slices.Backward(slices.Concat(c.led.Left, c.led.Cuts)) {
		if fmt.Sprint(id.Step/c.cfg.Phases) == from {
			return id, true
		}
	}
	return ledger.CutID{}, false
}

// choices are the steps that a job can be resumed from.
func (c *Coordinator) choices() string {
	var steps []string
	for _, id := range slices.Backward(slices.Concat(c.led.Left, c.led.Cuts)) {
		if step := fmt.Sprint(id.Step / c.cfg.Phases); c.damaged[id] == "" && !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	if c.damaged[ledger.CutID{}] == "" {
		steps = append(steps, FromStart)
	}
	return strings.Join(steps, "|")
}
