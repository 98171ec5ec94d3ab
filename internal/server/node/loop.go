package node

import (
	"context"
	"sync/atomic"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/wake"
)

// tickEvery is the interval between the ticks of state machines.
const tickEvery = 50 * time.Millisecond

// calmAfter is the time without any input but beacons after which a loop may tick only at the interval [wake.Grid].
const calmAfter = time.Second

// machine is a state machine that a loop drives: a shard or a coordinator. It has no clock, network or disk of its own,
// and returns its effects as outputs.
type machine[Out any] interface {
	Handle(m *wire.Message, now time.Duration) []Out
	Tick(now time.Duration) []Out
}

// loop is the event loop of one state machine. It delivers messages, ticks and calls on a single goroutine, the only
// one that accesses the machine.
type loop[Out any] struct {
	start time.Time
	inbox chan *wire.Message
	calls chan func() []Out // functions that other goroutines submit to the loop
	busy  busy
	asked atomic.Int64 // the time of the last request
	// rests, if set, reports whether the machine needs no ticks until its next message or call, or until stirred.
	rests   func() bool
	stirred chan struct{}
	// calms, if set, reports whether the machine needs only few ticks while it has no input.
	calms func() bool
	// urgent, if set, holds messages that the loop delivers even while the machine is full; see [stepper].
	urgent chan *wire.Message
}

// stepper is a machine that queues its inputs. The loop leaves messages in the inbox while it is full, and calls Step
// while it is ready and no message is waiting.
type stepper[Out any] interface {
	Full() bool
	Ready() bool
	Step(now time.Duration) []Out
}

// always is a channel from which a receive always succeeds.
var always = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func newLoop[Out any](inbox int) *loop[Out] {
	return &loop[Out]{start: wake.Last(aliveEvery), inbox: make(chan *wire.Message, inbox), calls: make(chan func() []Out, 64), stirred: make(chan struct{}, 1)}
}

func (l *loop[Out]) now() time.Duration { return time.Since(l.start) }

// ask records that a request has just arrived, which postpones going idle.
func (l *loop[Out]) ask() { l.asked.Store(int64(l.now())) }

// idle reports whether the job is done and no request has arrived for restAfter. It is called on every tick, and a call
// with done set to false restarts that period.
func (l *loop[Out]) idle(done bool) bool {
	if !done {
		l.ask()
	}
	return l.now()-time.Duration(l.asked.Load()) > restAfter
}

// put queues m for the state machine, blocking while the inbox is full. It releases m if ctx is done first.
func (l *loop[Out]) put(ctx context.Context, m *wire.Message) {
	select {
	case l.inbox <- m:
	case <-ctx.Done():
		m.Release()
	}
}

// later queues f to run on the loop's goroutine. It drops f if ctx is done first.
func (l *loop[Out]) later(ctx context.Context, f func() []Out) {
	select {
	case l.calls <- f:
	case <-ctx.Done():
	}
}

// run drives m until ctx is done, and passes the outputs of each call to do. early, if not nil, is called before every
// tick. Messages that remain in the inbox are dropped, and their senders retry.
func (l *loop[Out]) run(ctx context.Context, m machine[Out], do func([]Out), early func()) error {
	tick, stopped := time.NewTimer(wake.Next(tickEvery)), false
	defer tick.Stop()
	var quiet time.Duration // the time since the last input, counted in ticks
	restart := func() {
		if stopped {
			l.rests() // called only to advance the machine's clock
		}
		if stopped || quiet >= calmAfter {
			tick.Reset(wake.Next(tickEvery))
		}
		stopped = false
		quiet = 0
	}
	queue, queues := m.(stepper[Out])
	for {
		inbox, steps := l.inbox, chan struct{}(nil)
		if queues && queue.Full() {
			inbox = nil
		}
		if queues && queue.Ready() && len(inbox)+len(l.urgent) == 0 {
			steps = always
		}
		select {
		case <-l.stirred:
			restart()
		case <-steps:
			l.busy.do(l.now, func() { do(queue.Step(l.now())) })
		case x := <-l.urgent:
			restart()
			l.busy.do(l.now, func() { do(m.Handle(x, l.now())) })
		case x := <-inbox:
			if isBeacon := x.Kind == wire.News && len(x.Tail) == 0; stopped || !isBeacon {
				restart()
			}
			l.busy.do(l.now, func() { do(m.Handle(x, l.now())) })
		case <-tick.C:
			if early != nil {
				early()
			}
			if stopped = l.rests != nil && l.rests(); stopped {
				continue
			}
			every := tickEvery
			if quiet += tickEvery; quiet >= calmAfter && l.calms != nil && l.calms() {
				every = wake.Grid
			}
			tick.Reset(wake.Next(every))
			l.busy.do(l.now, func() { do(m.Tick(l.now())) })
		case f := <-l.calls:
			restart()
			l.busy.do(l.now, func() { do(f()) })
		case <-ctx.Done():
			return nil
		}
	}
}

// end releases the messages that remain in the inbox after run has returned, and then calls release to free the
// machine's resources.
func (l *loop[Out]) end(release func()) {
	for len(l.inbox) > 0 {
		(<-l.inbox).Release()
	}
	for len(l.urgent) > 0 {
		(<-l.urgent).Release()
	}
	release()
}
