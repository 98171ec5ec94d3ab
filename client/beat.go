package client

import (
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// heartbeat is what the worker's heartbeats say. The goroutine that owns the session
// sets it, another one sends it: a gradient that waits for a slow link must not make
// the coordinator believe that the worker is gone.
type heartbeat struct {
	mu    sync.Mutex
	h     wire.Header // guarded by mu
	ok    bool        // it is a member; guarded by mu
	every time.Duration
}

func (p *heartbeat) set(s *Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.h, p.ok = s.Beat()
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
	for {
		h, ok, every := w.heartbeat.get()
		if ok {
			if err := w.opts.Control.Publish(subject, &h, nil); err != nil {
				w.opts.Logger.Debug("not sent", "subject", subject, "err", err)
			}
		}
		select {
		case <-time.After(every):
		case <-w.quit:
			return
		}
	}
}
