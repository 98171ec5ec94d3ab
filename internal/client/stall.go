package client

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"tributary/comm/wire"
)

// TimeStep advances the application's timer. waiting says that the application waits for servers, other ranks or a
// transfer. TimeStep returns the stall that is due, if any. After a timeout the session has ended with
// [ErrStepTimeout], and the returned messages give up its ranks.
func (s *Session) TimeStep(t *StepTimer, waiting bool, now time.Duration) (*Stall, []Out) {
	excused := waiting || s.plan == nil || s.Err() != nil
	var ready readyWork
	if !excused {
		ready = s.untaken()
	}
	stall, due := t.look(now, s.TickEvery(), excused, ready)
	if !due {
		return nil, nil
	}
	var outs []Out
	if stall.TimedOut {
		outs = append(outs, s.timeoutReport(stall, s.cfg.Worker))
		s.abandon(stall.err())
		outs = append(outs, s.Leave()...)
	}
	return new(stall), outs
}

// timedOut reports whether the session has ended with [ErrStepTimeout]. It then takes no message and no push.
func (c *core) timedOut() bool { return c.err != nil && errors.Is(c.err, ErrStepTimeout) }

// untaken returns the lowest of the application's ranks for which only the application delays the work.
func (s *Session) untaken() readyWork {
	if l := s.learner; l != nil {
		ranks := l.assigned()
		if l.leaving || len(ranks) == 0 || !l.started && l.down.behind() {
			return readyWork{}
		}
		return readyWork{true, s.updateCount(s.led.Next), int(ranks[0][0])}
	}
	for _, r := range s.ranks.sorted() {
		if s.async() && s.pushes.flying(r.rank) {
			continue
		}
		if _, ready := s.pulls.ready(r); ready || s.pulls.awaitsLoan(r) {
			return readyWork{true, s.updateCount(r.next), r.rank}
		}
	}
	model, due := s.enrolled.dueEvaluation()
	return readyWork{exists: due && s.pulls.held(model.Step) != nil, step: s.updateCount(model.Step)}
}

// awaitsLoan reports whether the parameters for r's next step cannot arrive, because the application keeps their memory.
func (p *pulls) awaitsLoan(r *rankState) bool {
	hasStep := p.ranks.asked(r) && r.known && r.next < p.plan.Steps && !p.stopsBefore(r.next)
	return hasStep && p.vers[p.wants(r.next)%uint64(len(p.vers))].lent
}

// timeoutReport returns the message that tells the coordinator that the named process has timed out. It moves no rank.
func (c *core) timeoutReport(stall Stall, process string) Out {
	h := c.header(wire.TimedOut)
	h.Seq = c.cfg.Nonce + c.nextSeq()
	h.Step = stall.Step
	h.Rank = uint32(stall.Rank)
	h.Value = stall.Limit.Seconds()
	h.Text = process
	return Out{Shard: -1, H: h}
}

// waits counts the calls in which an application is waiting for its worker.
type waits struct{ count atomic.Int32 }

func (w *waits) enter()    { w.count.Add(1) }
func (w *waits) leave()    { w.count.Add(-1) }
func (w *waits) any() bool { return w.count.Load() > 0 }

// stepTimeoutVariable is the environment variable in which `tributary run` passes --step-timeout.
const stepTimeoutVariable = "TRIBUTARY_STEP_TIMEOUT"

// readStepTimeout takes StepTimeout from the environment, unless the application has set it.
func (o *Options) readStepTimeout() error {
	text := os.Getenv(stepTimeoutVariable)
	if o.StepTimeout != nil || text == "" {
		return nil
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit != 0 && limit < time.Second {
		return fmt.Errorf("%s=%s: want 1s or more, or 0s for never", stepTimeoutVariable, text)
	}
	o.StepTimeout = &limit
	return nil
}

// StepTimeout returns the value of timeouts.step that applies to this worker.
func (w *Worker) StepTimeout() time.Duration {
	if w.opts.StepTimeout != nil {
		return *w.opts.StepTimeout
	}
	return w.ses.plan.StepTimeout
}

// timeStep runs the application's timer on the session's goroutine.
func (w *Worker) timeStep() {
	if w.ses.plan == nil || w.shared != nil {
		return
	}
	w.timer.Limit = w.StepTimeout()
	waiting := w.waits.any() || w.opts.WaitsElsewhere != nil && w.opts.WaitsElsewhere()
	stall, outs := w.ses.TimeStep(&w.timer, waiting, w.now())
	if stall == nil {
		return
	}
	w.send(outs)
	if w.opts.OnStall != nil {
		w.opts.OnStall(*stall)
	} else if stall.TimedOut {
		w.opts.Logger.Error(stall.err().Error(), "job", w.opts.Job)
	}
}
