package client

import (
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/wake"
)

// heartbeat holds the content of the worker's heartbeats. The session's goroutine sets it and another goroutine sends
// it, so that a gradient on a slow link cannot delay heartbeats and make the worker look dead.
type heartbeat struct {
	mu    sync.Mutex
	h     wire.Header // guarded by mu
	ok    bool        // the worker has joined; guarded by mu
	every time.Duration

	processes string // those that share the worker; only the session's goroutine uses it
}

// setProcesses changes the header field Processes from the next call of set on.
func (p *heartbeat) setProcesses(text string) { p.processes = text }

func (p *heartbeat) set(s *Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.h, p.ok = s.Beat()
	p.h.Processes = p.processes
	p.every = s.BeatEvery()
}

func (p *heartbeat) get() (h wire.Header, ok bool, every time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.h, p.ok, p.every
}

// beat sends heartbeats until the worker leaves.
func (w *Worker) beat() {
	subject := comm.AliveSubject(w.opts.Job, w.opts.Worker)
	for warned := false; ; {
		h, ok, every := w.heartbeat.get()
		if ok {
			comm.UplinkOf(w.opts.Control).Put(&h)
			servers := w.unreachable()
			if servers != "" && !warned {
				warned = true
				w.others.Go(func() { w.warnOfUnreachable(servers) })
			}
			if err := w.opts.Control.Publish(subject, &h, []byte(servers)); err != nil {
				w.opts.Logger.Debug("not sent", "subject", subject, "err", err)
			}
		}
		select {
		case <-wake.After(every):
		case <-w.quit:
			return
		}
	}
}
