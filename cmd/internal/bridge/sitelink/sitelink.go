// Package sitelink carries the calls of a script that is the server of a federated job to its sites, and their replies
// back (docs/internals/protocol.md, "A script as the server"). The script has a [Hub], and each site has a [Link].
//
// A call and a reply are parcels: short lists of byte strings, whose meaning this package does not know. The receiver
// fetches long ones with package pieces. Every message may be lost or repeated, and every process may be restarted.
package sitelink

import (
	"math/rand/v2"
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

const (
	// beatEvery is the interval of a site's heartbeats, which also repair lost offers.
	beatEvery = 500 * time.Millisecond
	// quietAfter is how long a process may send nothing before its peer suspects that it has ended or is cut off.
	quietAfter = 4 * beatEvery
	// probeAfter is how long a transfer waits for a piece before it sends a probe.
	probeAfter = time.Second
)

func newNonce() uint64 { return rand.Uint64() | 1 }

// endpoint runs the handlers of a [Hub] or a [Link], one at a time.
type endpoint struct {
	mu     sync.Mutex // guards the state of the hub or link
	conn   comm.Conn
	began  time.Time
	closed bool
	sub    comm.Subscription
	quit   chan struct{}
}

func (e *endpoint) now() time.Duration { return time.Since(e.began) }

// start calls handle for each permitted message of a job on subject, and tick every [beatEvery].
func (e *endpoint) start(conn comm.Conn, job, subject string, handle func(*wire.Message), tick func()) (err error) {
	e.conn = conn
	e.began = time.Now()
	e.quit = make(chan struct{})
	e.sub, err = conn.Subscribe(subject, func(subject string, m *wire.Message) {
		defer m.Release()
		if m.Job == job && comm.Allowed(subject, &m.Header) == nil {
			e.whileOpen(func() { handle(m) })
		}
	})
	if err != nil {
		return err
	}
	go func() {
		ticker := time.NewTicker(beatEvery)
		defer ticker.Stop()
		for {
			e.whileOpen(tick)
			select {
			case <-ticker.C:
			case <-e.quit:
				return
			}
		}
	}()
	return nil
}

// whileOpen calls f with the lock held, unless the endpoint has stopped.
func (e *endpoint) whileOpen(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.closed {
		f()
	}
}

// stop ends the handlers. Afterwards they use no memory of the caller.
func (e *endpoint) stop() error {
	e.whileOpen(func() {
		e.closed = true
		close(e.quit)
	})
	return e.sub.Unsubscribe()
}

func (e *endpoint) publish(subject string, h *wire.Header, tail []byte) {
	_ = e.conn.Publish(subject, h, tail) // Heartbeats and probes repair a lost message.
}
