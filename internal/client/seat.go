package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm"
	"tributary/optim"
)

// SeatOptions describe one application of a shared worker.
type SeatOptions struct {
	Index int    // the number of its process on the machine, from 0; a restarted process gets its ranks back by it
	Name  string // its name in the job's status; letters, digits, - and _
	// OnWait replaces [Options.OnWait] while this application waits in Pull or Flush.
	OnWait func(text string)
	// These replace the fields of [Options] for this application. After a timeout, only this seat loses its ranks.
	StepTimeout    *time.Duration
	OnStall        func(Stall)
	WaitsElsewhere func() bool
}

// Seat is one application's part of a [Shared] worker. Its methods do for the application's ranks what those of
// [Worker] do, and are safe for one goroutine at a time.
type Seat struct {
	w      *Worker
	shared *Shared
	opts   SeatOptions
	waits  waits

	// Only the worker's goroutine uses these.
	state  *seat
	timer  StepTimer
	mapped map[int]bool // the descriptors of the buffers that the application has been given
}

// Seat adds an application, which gets ranks from its first Pull on. It fails if the worker or its job has ended.
func (g *Shared) Seat(o SeatOptions) (*Seat, error) {
	if o.Index < 0 {
		return nil, fmt.Errorf("a seat for process %d: want 0 or more", o.Index)
	}
	o.Name = cmp.Or(o.Name, fmt.Sprint("process-", o.Index))
	if err := comm.ValidToken(o.Name); err != nil {
		return nil, fmt.Errorf("the name of a seat: %w", err)
	}
	if o.OnWait == nil {
		o.OnWait = g.w.opts.OnWait
	}
	s := &Seat{w: g.w, shared: g, opts: o, mapped: map[int]bool{}}
	s.timer.Limit = *cmp.Or(o.StepTimeout, new(g.w.StepTimeout()))
	err := s.send(context.Background(), func() ([]Out, error) {
		if err := g.w.ses.Err(); err != nil {
			return nil, err
		}
		s.state = g.state.add(o.Index)
		g.seats = append(g.seats, s)
		return nil, nil
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// send runs f on the worker's goroutine, and sends the messages that it returns.
func (s *Seat) send(ctx context.Context, f func() ([]Out, error)) (err error) {
	s.waits.enter()
	defer s.waits.leave()
	if callErr := s.w.call(ctx, func() {
		var outs []Out
		outs, err = f()
		s.w.send(outs)
	}); callErr != nil {
		return callErr
	}
	return err
}

// wait is [Worker.wait], but first looks for the cause of a wait among the other seats.
func (s *Seat) wait(ctx context.Context, try func() bool) error {
	s.waits.enter()
	defer s.waits.leave()
	return s.w.waitAndTell(ctx, try, s.opts.OnWait, func() (text string, quiet bool) {
		_ = s.w.call(ctx, func() { // The wait itself reports an error.
			text, quiet = s.shared.state.waiting(s.state, s.w.now())
		})
		if text == "" {
			return s.w.waitToReport()
		}
		return text, quiet
	})
}

// timeStep runs the application's timer on the worker's goroutine, and evicts the seat after a timeout.
func (s *Seat) timeStep(owed readyWork) {
	g, ses := s.shared, s.w.ses
	waiting := s.waits.any() || s.opts.WaitsElsewhere != nil && s.opts.WaitsElsewhere()
	stall, due := s.timer.look(s.w.now(), ses.TickEvery(), waiting || g.state.errOf(s.state) != nil, owed)
	if !due {
		return
	}
	if stall.TimedOut {
		s.w.send([]Out{ses.timeoutReport(stall, fmt.Sprint("process ", s.opts.Index))})
		g.state.evict(s.state, stall.err())
		g.proceed()
	}
	if s.opts.OnStall != nil {
		s.opts.OnStall(stall)
	} else if stall.TimedOut {
		s.w.opts.Logger.Error(stall.err().Error(), "job", s.w.opts.Job, "process", s.opts.Index)
	}
}

// Pull is [Worker.Pull]. It leaves the work of other seats alone.
func (s *Seat) Pull(ctx context.Context) (work Work, err error) {
	asked := false
	waitErr := s.wait(ctx, func() bool {
		if !asked {
			asked = true
			s.shared.state.ask(s.state)
			s.shared.proceed()
		}
		work, err = s.shared.state.take(s.state, s.w.now())
		s.timer.Took(&work, s.w.now())
		return len(work.Ranks) > 0 || err != nil
	})
	return work, errors.Join(waitErr, err)
}

// Push is [Worker.Push].
func (s *Seat) Push(ctx context.Context, c Contribution) error {
	return s.send(ctx, func() ([]Out, error) {
		s.timer.Pushed(c.Rank, s.w.now())
		defer s.w.warnOfDrops(s)
		return s.shared.state.push(s.state, c, s.w.now())
	})
}

// PushPrefix is [Worker.PushPrefix]. A chunk leaves when all ranks of its bundle have finished it.
func (s *Seat) PushPrefix(ctx context.Context, c Contribution, n int) error {
	return s.send(ctx, func() ([]Out, error) { return s.shared.state.pushPrefix(s.state, c, n, s.w.now()) })
}

// Revoke is [Worker.Revoke].
func (s *Seat) Revoke(ctx context.Context, rank int, why string) error {
	return s.send(ctx, func() ([]Out, error) {
		if !s.shared.state.holds(s.state, rank) {
			return nil, nil
		}
		return s.w.ses.Revoke(rank, why, s.w.now())
	})
}

// Report is [Worker.Report].
func (s *Seat) Report(ctx context.Context, step uint64, name string, x float64) error {
	return s.w.report(ctx, step, name, x, func() bool {
		return s.state.ended != nil || s.shared.state.readsOverwritten(s.state)
	})
}

// IsOverwritten is [Worker.IsOverwritten].
func (s *Seat) IsOverwritten(ctx context.Context) (is bool, err error) {
	err = s.w.call(ctx, func() { is = s.shared.state.readsOverwritten(s.state) })
	return is, err
}

// First is [Worker.First]. It is true for at most one seat.
func (s *Seat) First(ctx context.Context) bool {
	first := false
	err := s.w.call(ctx, func() { first = s.shared.state.leads(s.state) })
	return err == nil && first
}

// AwaitEnd is [Worker.AwaitEnd].
func (s *Seat) AwaitEnd(ctx context.Context) (updates uint64, err error) {
	s.waits.enter()
	defer s.waits.leave()
	return s.w.awaitEnd(ctx, func() bool { return s.state.ended != nil || s.shared.state.isRewound(s.state) })
}

// Flush is [Worker.Flush] for this seat's pushes.
func (s *Seat) Flush(ctx context.Context) (err error) {
	waitErr := s.wait(ctx, func() (flushed bool) {
		if flushed, err = s.shared.state.flushed(s.state); !flushed {
			err = s.shared.state.errOf(s.state)
		}
		return flushed || err != nil
	})
	if errors.Is(err, ErrDone) {
		err = nil
	}
	return errors.Join(waitErr, err)
}

// Buffer is [Worker.Buffer]. No other seat ever gets the same memory.
func (s *Seat) Buffer(rank int, role optim.Role) Buffer {
	x := s.BufferIn(nil, rank, role)
	return Buffer{x.Float32s(), x.FD}
}

// FreeBuffers is [Worker.FreeBuffers] for the buffers of this seat and of those that have left.
func (s *Seat) FreeBuffers(forget func(Buffer)) {
	s.w.freeBuffers(func(b Buffer) bool {
		if s.mapped[b.FD] {
			delete(s.mapped, b.FD)
			forget(b)
		}
		return !slices.ContainsFunc(s.shared.seats, func(other *Seat) bool { return other.mapped[b.FD] })
	})
}

// Close gives the seat's ranks to the other seats at once. Its parameters and buffers must not be used afterwards.
func (s *Seat) Close() {
	_ = s.w.call(context.Background(), func() { // A worker that has left has no ranks.
		g := s.shared
		g.state.remove(s.state)
		g.seats = slices.DeleteFunc(g.seats, func(other *Seat) bool { return other == s })
		g.proceed()
	})
}
