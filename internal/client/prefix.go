package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/optim"
)

// ErrPrefixChanged means that a contribution differs from the prefix that was pushed for it. Servers may have applied
// that prefix, so the job halts. No checkpoint contains the step.
var ErrPrefixChanged = errors.New("the gradient changed after a part of it was sent")

// PushPrefix sends the first n values of c.Grad while the caller still computes the others, so that communication
// overlaps with the backward pass. Call it with growing n, and complete the contribution with [Worker.Push]. The
// result is bitwise identical to that of Push alone.
//
// The first n values must not change any more, and their tensors must not be in the final Unused. All calls and Push
// must have the same Grad slice, Examples, Rates, Overrides and state. Loss, Unused and Free count only in Push.
// With the rule external, the state also counts only in Push, and only the first phase has prefixes.
//
// PushPrefix sends nothing unless [plan.Worker.Prefixes] is true for the job. It never is in a job with embedding
// tables, because every chunk waits for its rows, which are known last. It returns ErrNotMine as Push does. Pull
// discards a contribution that was not completed, and hands out its rank again.
func (w *Worker) PushPrefix(ctx context.Context, c Contribution, n int) error {
	if c.State == nil {
		c.State = w.states[c.Rank]
	}
	var err error
	cerr := w.call(ctx, func() {
		var outs []Out
		outs, err = w.ses.PushPrefix(c, n, w.now())
		w.send(outs)
	})
	return errors.Join(cerr, err)
}

// Revoke declares that the values which [Worker.PushPrefix] has sent for a rank were wrong. It halts the job with the
// given reason and returns an error that wraps [ErrPrefixChanged]. If no prefix of the rank is in flight, it does
// nothing and returns nil.
func (w *Worker) Revoke(ctx context.Context, rank int, why string) error {
	var err error
	cerr := w.call(ctx, func() {
		var outs []Out
		outs, err = w.ses.Revoke(rank, why, w.now())
		w.send(outs)
	})
	return errors.Join(cerr, err)
}

// PushPrefix accepts the first n values of a contribution and returns the messages to send; see [Worker.PushPrefix].
func (s *Session) PushPrefix(c Contribution, n int, now time.Duration) ([]Out, error) {
	s.beginCall(now)
	if s.timedOut() {
		return nil, s.err
	}
	r := s.ranks.served[c.Rank]
	if r == nil {
		return nil, fmt.Errorf("rank %d, step %d: %w", c.Rank, s.updateCount(c.Step), ErrNotMine)
	}
	if all := c.vector(optim.Grad).Len(); n < 0 || n > all {
		return nil, fmt.Errorf("rank %d, step %d: a prefix of %d values, and the gradient has %d: %w", c.Rank, s.updateCount(c.Step), n, all,
			wire.ErrBadShape)
	}
	x := s.pushes.unfinished(c.Rank)
	if x == nil || x.Step != c.Step {
		isResult := s.plan.Rule.External && s.plan.Phase(c.Step) > 0
		if !s.plan.Prefixes || isResult || c.Null || c.Runs != nil || n < s.plan.Layout.ChunkLen {
			return nil, nil
		}
		c.Loss, c.Unused, c.Free = 0, nil, nil
		if s.plan.Rule.External {
			c.State, c.StateBody = nil, nil
		}
		return s.advanceUnless(s.pushes.begin(c, n))
	}
	x.extendPrefix(n)
	s.advance()
	return s.outs, nil
}

// Revoke halts the job if a prefix of rank's contribution is in flight; see [Worker.Revoke].
func (s *Session) Revoke(rank int, why string, now time.Duration) ([]Out, error) {
	s.beginCall(now)
	x := s.pushes.unfinished(rank)
	if x == nil {
		return nil, nil
	}
	err := s.pushes.revoke(x, why)
	return s.outs, err
}

// revoke ends the session and halts the job, because the prefix x was wrong.
func (p *pushes) revoke(x *contribution, why string) error {
	text := fmt.Sprintf("%s, step %d: %s", p.led.Round.Who(x.Rank), p.updateCount(x.Step), why)
	p.validator.haltJob(x.Rank, x.Step, wire.ErrBadShape, fmt.Sprintf("worker %s: %s", p.cfg.Worker, text))
	p.err = fmt.Errorf("%w: %s", ErrPrefixChanged, text)
	return p.err
}

// extendPrefix records that the first n values of c are final.
func (c *contribution) extendPrefix(n int) { c.prefix = max(c.prefix, n) }

// unfinished returns rank's contribution of which only a prefix was pushed, or nil.
func (p *pushes) unfinished(rank int) *contribution {
	for _, x := range p.flight.of(rank) {
		if x.prefix != allValues {
			return x
		}
	}
	return nil
}

// allValues is the prefix of a contribution that is complete.
const allValues = -1

// maySend reports whether chunk ci of c is final. The last chunk of the first shard waits for the whole contribution:
// it carries the loss, and keeps the step from completing.
func (p *pushes) maySend(c *contribution, ci int) bool {
	return c.prefix == allValues || p.plan.Layout.Chunk(ci).Hi <= c.prefix && ci != p.ranges[0].Hi-1
}

// defersState reports whether c is a prefix whose state follows when it is complete. With the rule external, the state
// lists the unused tensors and the optimizer's options, which are known last.
func (p *pushes) defersState(c *contribution) bool {
	return p.plan.Rule.External && c.prefix != allValues
}

// complete turns the prefix x into the whole contribution c.
func (p *pushes) complete(x *contribution, c Contribution) error {
	if what := p.changed(x, &c); what != "" {
		return p.revoke(x, what+" changed after a part of the gradient was sent")
	}
	if err := p.validator.check(&c); err != nil {
		return err
	}
	if p.defersState(x) {
		if err := p.pushDeferredState(x, &c); err != nil {
			return err
		}
	}
	x.Loss, x.Unused, x.Free = c.Loss, c.Unused, c.Free
	x.prefix = allValues
	x.since, x.wait = p.now, p.pulls.retryDelay()
	if r := p.ranks.served[c.Rank]; r != nil && r.next == c.Step+1 {
		r.continueAt(r.next, true)
	}
	return nil
}

// pushDeferredState gives the prefix x the state of the whole contribution c, and sends it.
func (p *pushes) pushDeferredState(x *contribution, c *Contribution) error {
	if err := p.checkState(c); err != nil {
		return err
	}
	x.State, x.StateBody = c.State, c.StateBody
	if r := p.ranks.served[c.Rank]; r != nil && p.plan.RankState {
		p.ranks.pushState(r, x)
	}
	return nil
}

// changed names what c changes although it was sent with the prefix x, or returns "".
func (p *pushes) changed(x *contribution, c *Contribution) string {
	tensors := p.plan.Layout.Tensors
	switch {
	case c.Null || c.Runs != nil || !c.vector(optim.Grad).SameMemory(x.vector(optim.Grad)):
		return "the gradient"
	case c.Examples != x.Examples && (c.Examples != 0 || x.Examples != 1):
		return "the weight (examples)"
	case !slices.Equal(c.Rates, x.Rates):
		return "the learning rate"
	case !slices.Equal(c.Overrides, x.Overrides):
		return "the weight decay or momentum"
	case !p.defersState(x) && (!bytes.Equal(c.State, x.State) || !bytes.Equal(c.StateBody, x.StateBody)):
		return "the rank's state"
	case slices.ContainsFunc(c.Unused, func(i int) bool { return i >= 0 && i < len(tensors) && tensors[i].Offset < x.prefix }):
		return "the set of unused tensors"
	}
	return ""
}

// dropUnfinished discards the incomplete contributions of the selected ranks, so that they are computed again.
func (p *pushes) dropUnfinished(selects func(rank int) bool) {
	p.flight.remove(func(x *contribution) bool {
		if x.prefix == allValues || !selects(x.Rank) {
			return false
		}
		if r := p.ranks.served[x.Rank]; r != nil && r.next == x.Step+1 {
			r.continueAt(x.Step, false)
		}
		return true
	})
}
