package client

import (
	"context"
	"time"

	"tributary/comm"
	"tributary/comm/trace"
	"tributary/comm/wire"
	"tributary/internal/base/wake"
	"tributary/internal/core/protocol"
)

func (w *Worker) receive(_ string, m *wire.Message) {
	w.opts.Trace.Note(trace.Arrived, &m.Header, len(m.Tail))
	m = w.ses.pulls.dest.decode(m)
	select {
	case w.inbox <- m:
	case <-w.quit:
		m.Release()
	}
}

// run is the worker's event loop and the only goroutine that uses the session. It handles messages, ticks and calls
// until Close.
func (w *Worker) run() {
	defer close(w.ended)
	tick := time.NewTimer(w.ses.TickEvery())
	defer tick.Stop()
	for slow := false; ; {
		if slow && w.longerTick() == 0 {
			slow = false
			tick.Reset(w.ses.TickEvery())
		}
		select {
		case m := <-w.inbox:
			kind, t0, skipped := m.Kind, time.Now(), w.ses.led.Skipped
			w.observeTrouble(m)
			w.warnOfSameData(m)
			w.warnOfExcess(m)
			span := w.opts.Trace.Begin(&m.Header, len(m.Tail))
			outs := w.ses.Handle(m, w.now())
			span.End(trace.Handled)
			if n := w.ses.led.Skipped; n > skipped {
				w.opts.Logger.Warn(protocol.SkippedWarning(n), "job", w.opts.Job)
			}
			if kind.HasParams() {
				w.times.decode.Add(int64(time.Since(t0)))
			}
			w.send(outs)
			if w.ses.partial {
				continue // an incomplete version cannot unblock a caller
			}
		case <-tick.C:
			if w.shared != nil {
				w.shared.tick()
			} else {
				w.timeStep()
			}
			w.send(w.ses.Tick(w.now()))
			longer := w.longerTick()
			slow = longer != 0
			tick.Reset(max(longer, w.ses.TickEvery()))
		case t := <-w.prepared:
			if w.finishTasks(t); w.ses.err == nil {
				continue // Sending a chunk cannot unblock a caller.
			}
		case f := <-w.calls:
			f()
			continue // the caller need not be woken for its own change
		case <-w.quit:
			w.send(w.ses.Leave())
			return
		}
		w.heartbeat.set(w.ses)
		w.wakeCallers()
	}
}

// longerTick returns the time until the next tick if the session needs fewer ticks than usual, and otherwise 0.
func (w *Worker) longerTick() time.Duration {
	switch {
	case w.ses.plan == nil: // Nothing but the next join request can be due.
		return w.ses.joining.joinWait / 4
	case w.ses.hasNoTimerWithin(wake.Grid):
		return wake.Next(wake.Grid)
	}
	return 0
}

// wakeCallers lets every waiting caller try again.
func (w *Worker) wakeCallers() {
	for _, woken := range w.waiters {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
	w.waiters = w.waiters[:0]
}

// observeTrouble logs when the coordinator reports that it cannot store decisions, and when it can again.
func (w *Worker) observeTrouble(m *wire.Message) {
	if m.Kind != wire.News || len(m.Tail) > 0 || m.Text == w.trouble {
		return
	}
	if w.trouble = m.Text; m.Text != "" {
		w.opts.Logger.Warn("no checkpoint is recorded at present", "why", m.Text)
	} else {
		w.opts.Logger.Info("checkpoints are recorded again")
	}
}

func (w *Worker) now() time.Duration { return time.Since(w.start) }

func (w *Worker) route(o *Out) (conn comm.Conn, subject string) {
	if o.Peer != "" {
		return w.opts.Conn, comm.PeerSubject(w.opts.Job, o.Peer, w.opts.Worker)
	}
	if o.Shard < 0 {
		return w.opts.Control, comm.CoordSubject(w.opts.Job, w.opts.Worker)
	}
	return w.opts.Conn, comm.ShardSubject(w.opts.Job, o.Shard, w.opts.Worker)
}

func (w *Worker) send(outs []Out) {
	w.warnOfDrops(nil)
	if w.ses.learner != nil {
		w.queue(outs)
		return
	}
	t0, bulk := time.Now(), false
	var never *Out
	var why error
	for i := range outs {
		o := &outs[i]
		conn, subject := w.route(o)
		bulk = bulk || len(o.Tail) > 0
		span := w.opts.Trace.Begin(&o.H, len(o.Tail))
		// A message that cannot be sent counts as lost, and the session retries it.
		if err := w.publish(conn, subject, o); comm.Never(err) {
			w.opts.Logger.Error("can never be sent", "subject", subject, "err", err)
			never, why = o, err
		} else if err != nil {
			w.opts.Logger.Debug("not sent", "subject", subject, "err", err)
		}
		span.End(trace.Sent)
	}
	if never != nil {
		w.send(w.ses.Unsendable(never, why))
	}
	if bulk {
		w.times.encode.Add(int64(time.Since(t0)))
	}
}

// publish lends the payload to the connection. The message of a node is copied, because its memory is soon reused.
func (w *Worker) publish(conn comm.Conn, subject string, o *Out) error {
	if o.Peer != "" {
		return conn.Publish(subject, &o.H, o.Tail)
	}
	return comm.Share(conn, subject, &o.H, w.sharedPayload(conn, subject, o), 1)
}

// call runs f on the goroutine that owns the session.
func (w *Worker) call(ctx context.Context, f func()) error {
	w.waits.enter()
	defer w.waits.leave()
	done := make(chan struct{})
	select {
	case w.calls <- func() { f(); close(done) }:
		<-done
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-w.ended:
		return errLeft
	}
}

// wait calls try on the session's goroutine until it returns true or ctx ends. Meanwhile it reports what blocks the
// worker to Options.OnWait.
func (w *Worker) wait(ctx context.Context, try func() bool) error {
	return w.waitAndTell(ctx, try, w.opts.OnWait, w.waitToReport)
}

// lookAgain is the interval at which a waiting caller tries again without being woken.
const lookAgain = 250 * time.Millisecond

// waitAndTell is like wait, but passes the texts of describe to tell.
func (w *Worker) waitAndTell(ctx context.Context, try func() bool, tell func(string), describe func() (text string, quiet bool)) error {
	ok, woken := false, make(chan struct{}, 1)
	attempt := func() {
		if ok = try(); !ok {
			w.waiters = append(w.waiters, woken)
		}
	}
	w.waits.enter()
	defer w.waits.leave()
	t0, tellAt := time.Now(), time.Second
	every := time.NewTicker(lookAgain)
	defer every.Stop()
	for {
		if err := w.call(ctx, attempt); err != nil || ok {
			return err
		}
		if waited := time.Since(t0); waited >= tellAt {
			tellAt = waited + lookAgain/2
			if text, quiet := describe(); text != "" && !quiet {
				tellAt = waited + max(time.Second, min(waited, 10*time.Second))
				tell(text)
			}
		}
		select {
		case <-woken:
		case <-every.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-w.ended:
			return errLeft
		}
	}
}
