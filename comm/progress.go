package comm

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/internal/base/wake"
)

// MinRate is the speed, in bytes per second, below which a transfer does not count as making progress.
const MinRate = 8000

const (
	// pingEvery is the longest pause between two pings.
	pingEvery = 5 * time.Second
	// pingTimeout is how long a ping may stay unanswered, unless it waits behind a transfer that makes progress.
	pingTimeout = 10 * time.Second
	// stallTimeout is how long a publisher waits for a socket that takes no bytes.
	stallTimeout = 5 * time.Second
	// stallMemory is how long [Stalled] still reports the stall of a socket that was closed because of it.
	stallMemory = 2 * time.Second
)

// Stalled returns for how long c has had bytes waiting for its broker and moved none of them. The count starts again
// whenever the broker itself has been silent for 3 seconds. It is 0 if c has no socket. Stalled never blocks. A Conn that
// wraps another one passes the result on with a method Stalled.
func Stalled(c Conn) time.Duration {
	if holder, ok := c.(interface{ Stalled() time.Duration }); ok {
		return holder.Stalled()
	}
	return 0
}

// Stalled implements the function [Stalled].
func (c *natsConn) Stalled() time.Duration {
	if c.dialer == nil {
		return 0
	}
	return time.Duration(c.dialer.stalled.Load())
}

// Received returns the number of bytes that have arrived on the current socket of a Conn made by [DialNATS], or 0. Unlike
// [Stats], it includes a message that is still incomplete.
func Received(c Conn) uint64 {
	if n, ok := c.(*natsConn); ok && n.dialer != nil {
		if s := n.dialer.current.Load(); s != nil {
			return s.received.Load()
		}
	}
	return 0
}

// withoutFixedTimeouts turns off the timeouts of nats.go that would end a slow transfer, if the connection will have a
// watchdog. It must be the last option.
func withoutFixedTimeouts(o *nats.Options) error {
	if _, ours := o.CustomDialer.(*redialer); ours && o.InProcessServer == nil {
		o.PingInterval, o.FlusherTimeout = -1, 0
	}
	return nil
}

// sample is the state of a connection at one tick of the watchdog.
type sample struct {
	sendQueue
	received  uint64
	writing   bool
	pinging   bool
	pongs     uint64
	greetings uint64
}

// progress decides whether a socket is dead from samples that are watchEvery apart. It counts samples instead of time,
// so that a pause of this process does not count against the broker.
type progress struct {
	last        sample
	stalled     time.Duration // for how long bytes have waited and none has left
	unheard     time.Duration // the part of stalled since the broker's last byte or greeting
	linkStalled time.Duration // the part of stalled that a silent broker does not explain
	sincePong   time.Duration
	overdue     time.Duration // for how long a ping has waited, less the time that the bytes ahead of it explain
}

// add takes the next sample, and reports whether the socket is dead.
func (p *progress) add(now sample) (dead bool) {
	last := p.last
	p.last = now
	p.stalled += watchEvery
	if !now.waiting || now.delivered != last.delivered {
		p.stalled = 0
	}
	p.attributeStall(now.received != last.received || now.greetings != last.greetings)
	moved := now.received - last.received
	// Without a backlog, outgoing bytes prove nothing: the system of a frozen broker acknowledges them, too.
	if last.backlog && now.delivered > last.delivered {
		moved += now.delivered - last.delivered
	}
	p.sincePong += watchEvery
	switch {
	case now.pongs != last.pongs:
		p.sincePong, p.overdue = 0, 0
	case now.pinging:
		p.overdue = max(0, p.overdue+watchEvery-time.Duration(moved)*(time.Second/MinRate))
	}
	return p.overdue >= pingTimeout || now.writing && p.stalled >= stallTimeout
}

// attributeStall counts a stall against the link only while the broker shows signs of life.
func (p *progress) attributeStall(heard bool) {
	p.unheard = min(p.unheard+watchEvery, p.stalled)
	if heard {
		p.unheard = 0
	}
	p.linkStalled = min(p.linkStalled+watchEvery, p.stalled)
	if p.unheard >= probeTimeout {
		p.linkStalled = 0
	}
}

// closeDeadSockets closes each socket on which nothing moves, so that nats.go reconnects. It runs until ctx ends.
func (w *watchdog) closeDeadSockets(ctx context.Context) {
	var watched *socket
	var p progress
	for sleep(ctx, watchEvery) {
		s := w.dialer.current.Load()
		if s != watched {
			watched, p = s, progress{}
		}
		dead := s != nil && p.add(sample{sendQueue: s.sendQueue(), received: s.received.Load(),
			writing: s.writing.Load(), pinging: w.pinging.Load(), pongs: w.pongs.Load(), greetings: w.greetings.Load()})
		w.dialer.stalled.Store(int64(p.linkStalled))
		if dead {
			w.log.Warn("nothing moves on the connection to the broker; closing it", "addr", s.address)
			s.Close()
			sleep(ctx, stallMemory)
		} else if p.sincePong >= pingEvery {
			w.ping()
		}
	}
}

// sleep waits for about d, and reports false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-wake.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
