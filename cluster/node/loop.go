package node

import (
	"context"
	"sync/atomic"
	"time"

	"tributary/comm/wire"
)

// tickEvery is how often state machines get the time.
const tickEvery = 50 * time.Millisecond

// untilNext returns the time until the wall clock next shows a multiple of a period. Waking up costs a process more than
// a tick or a heartbeat does, so all its machines tick together, and the heartbeats of all servers arrive together.
func untilNext(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}

// machine is what a loop drives: a shard or a coordinator, which knows no time, no
// network and no disk.
type machine[Out any] interface {
	Handle(m *wire.Message, now time.Duration) []Out
	Tick(now time.Duration) []Out
}

// loop gives a state machine the time and one goroutine, which alone touches it.
type loop[Out any] struct {
	start time.Time
	inbox chan *wire.Message
	calls chan func() []Out // what other goroutines want done
	busy  busy
	asked atomic.Int64 // when somebody last wanted an answer
	// rests, if set, reports whether the machine needs no ticks until its next message or call, or until stirred.
	rests   func() bool
	stirred chan struct{}
}

func newLoop[Out any](inbox int) *loop[Out] {
	return &loop[Out]{start: time.Now(), inbox: make(chan *wire.Message, inbox), calls: make(chan func() []Out, 64), stirred: make(chan struct{}, 1)}
}

func (l *loop[Out]) now() time.Duration { return time.Since(l.start) }

// ask takes note that somebody wants an answer.
func (l *loop[Out]) ask() { l.asked.Store(int64(l.now())) }

// idle reports whether the job is done and nobody has asked for long. It is called all the
// time: until the job is done, that counts as a question.
func (l *loop[Out]) idle(done bool) bool {
	if !done {
		l.ask()
	}
	return l.now()-time.Duration(l.asked.Load()) > restAfter
}

// put waits until the inbox has room for m, or drops it when ctx ends.
func (l *loop[Out]) put(ctx context.Context, m *wire.Message) {
	select {
	case l.inbox <- m:
	case <-ctx.Done():
		m.Release()
	}
}

// later has f called on the loop's goroutine, unless ctx ends before.
func (l *loop[Out]) later(ctx context.Context, f func() []Out) {
	select {
	case l.calls <- f:
	case <-ctx.Done():
	}
}

// run drives m until ctx ends: do performs what each call returns. early, if there is
// one, comes before every tick. What is left in the inbox then is dropped; the process that sent
// it asks again.
func (l *loop[Out]) run(ctx context.Context, m machine[Out], do func([]Out), early func()) error {
	tick, stopped := time.NewTimer(untilNext(tickEvery)), false
	defer tick.Stop()
	restart := func() {
		if stopped {
			stopped = false
			l.rests() // which brings the machine's clock up to date
			tick.Reset(untilNext(tickEvery))
		}
	}
	for {
		select {
		case <-l.stirred:
			restart()
		case x := <-l.inbox:
			restart()
			l.busy.do(l.now, func() { do(m.Handle(x, l.now())) })
		case <-tick.C:
			if early != nil {
				early()
			}
			if stopped = l.rests != nil && l.rests(); stopped {
				continue
			}
			tick.Reset(untilNext(tickEvery))
			l.busy.do(l.now, func() { do(m.Tick(l.now())) })
		case f := <-l.calls:
			restart()
			l.busy.do(l.now, func() { do(f()) })
		case <-ctx.Done():
			return nil
		}
	}
}

// end releases what nobody handled, after run, and then what the machine holds.
func (l *loop[Out]) end(release func()) {
	for len(l.inbox) > 0 {
		(<-l.inbox).Release()
	}
	release()
}
