// Package flow moves checkpoint bytes under the control of an adaptive window.
//
// It adds a clock and goroutines to [pieces.AdaptiveWindow]. Uploads, exports, backups, copies and handovers supply
// only their messages.
package flow

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"tributary/internal/base/pieces"
)

const (
	// Patience is the usual silence after which a request fails.
	Patience = 7 * time.Second
	// ShortPatience suits a request that another server can take over without a loss of work.
	ShortPatience = 2 * time.Second
)

// ErrSilent is the error of all requests on a link that has fallen silent.
var ErrSilent = errors.New("the server does not answer")

var errLost = errors.New("the request or its answer was lost")

// origin is the zero of the windows' clock.
var origin = time.Now()

// Request describes a request that may be repeated. Its functions must return when their context ends.
type Request struct {
	pieces.Call
	// Send makes one attempt, and returns the length of the piece that it has moved.
	Send func(context.Context) (bytes int, err error)
	// Probe sends a small request along the route of Send, and waits for the answer.
	Probe func(context.Context) error
}

// Link paces the requests that share a network link. The zero value is ready for concurrent use.
type Link struct {
	// Beating, if set, reports whether the peer's heartbeats arrive.
	Beating func() bool
	// Received, if set, counts the bytes that have arrived on the connection.
	Received func() uint64

	queued atomic.Int64 // the bytes in all queues; see [Queue]

	mu     sync.Mutex
	window pieces.AdaptiveWindow  // guarded by mu
	calls  map[*pieces.Call]*call // guarded by mu
}

// call is a request in progress.
type call struct {
	Request
	ctx       context.Context
	fail      context.CancelCauseFunc
	turn      chan context.Context    // receives the context of an attempt when the window has room
	interrupt context.CancelCauseFunc // ends that attempt; guarded by Link.mu
}

// Do sends r when the window has room, and again whenever a probe shows that it was lost. It returns the error of
// r.Send or r.Probe, [ErrSilent], or the error of ctx.
func (l *Link) Do(ctx context.Context, r Request) error {
	c := &call{Request: r, turn: make(chan context.Context, 1)}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	defer c.fail(nil)
	l.add(c)
	defer l.remove(c)
	for {
		select {
		case <-c.ctx.Done():
			return cmp.Or(ctx.Err(), context.Cause(c.ctx))
		case attempt := <-c.turn:
			switch err := l.attempt(attempt, c); {
			case err == nil && !c.Greets():
				return nil
			case err == nil || errors.Is(err, errLost):
				l.update(func() { l.window.Repeat(&c.Call) })
			case errors.Is(err, ErrSilent):
				l.giveUp(c)
				return err
			default:
				return cmp.Or(ctx.Err(), err)
			}
		}
	}
}

// update calls change under the lock, and then starts the calls for which the window has room.
func (l *Link) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	now := time.Since(origin)
	for next := l.window.Next(now); next != nil; next = l.window.Next(now) {
		c := l.calls[next]
		attempt, interrupt := context.WithCancelCause(c.ctx)
		c.interrupt = interrupt
		c.turn <- attempt
	}
}

func (l *Link) add(c *call) {
	l.update(func() {
		if l.calls == nil {
			l.calls = map[*pieces.Call]*call{}
		}
		l.calls[&c.Call] = c
		l.window.Add(&c.Call)
	})
}

func (l *Link) remove(c *call) {
	l.update(func() {
		l.window.Remove(&c.Call)
		delete(l.calls, &c.Call)
	})
}

func (l *Link) giveUp(c *call) {
	l.update(func() {
		for _, other := range l.window.GiveUp(&c.Call) {
			l.calls[other].fail(ErrSilent)
		}
	})
}

// attempt sends c once. An answer counts even if the attempt was interrupted, since a server in this process ignores that.
func (l *Link) attempt(ctx context.Context, c *call) (err error) {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, end := context.WithCancel(ctx)
	defer end()
	watching.Go(func() { l.watch(ctx, c, &watching) })
	bytes := 0
	if c.Greets() {
		err = c.Probe(ctx)
	} else {
		bytes, err = c.Send(ctx)
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	l.update(func() { l.window.Answered(&c.Call, bytes, time.Since(origin)) })
	return nil
}

// watch ticks c, and starts its probes, until ctx ends.
func (l *Link) watch(ctx context.Context, c *call, probes *sync.WaitGroup) {
	for before := l.received(); sleep(ctx, pieces.TickEvery); {
		received := l.received()
		signs := pieces.Signs{Monitored: l.Beating != nil, Beating: l.Beating != nil && l.Beating(),
			Received: received - min(before, received)} // The count starts again on a new socket.
		before = received
		l.update(func() {
			if probe, silent := l.window.Tick(&c.Call, signs); silent {
				c.interrupt(ErrSilent)
			} else if probe != nil {
				probes.Go(func() { l.probe(ctx, c, probe) })
			}
		})
	}
}

// probe sends p, and interrupts the calls that its answer overtakes. If the probe fails, they fail with its error.
func (l *Link) probe(ctx context.Context, c *call, p *pieces.Probe) {
	err := c.Probe(ctx)
	if !sleep(ctx, pieces.TickEvery) { // The goroutines of the calls get time to take answers that came just before.
		return
	}
	l.update(func() {
		if ctx.Err() != nil { // Another probe has shown the same loss.
			return
		}
		for _, lost := range l.window.Lost(p) {
			l.calls[lost].interrupt(cmp.Or(err, errLost))
		}
	})
}

func (l *Link) received() uint64 {
	if l.Received == nil {
		return 0
	}
	return l.Received()
}

func (l *Link) limit() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.window.Limit()
}

// sleep waits for d, and reports false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
