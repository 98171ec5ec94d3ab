package node

import (
	"context"
	"sync"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/wake"
	"tributary/internal/server/ctl"
	"tributary/internal/server/roster"
)

// A server sends one heartbeat for all its jobs, which bundles the latest state of every active job. A change of that
// state is also sent immediately on the job's own subject. Without active jobs the heartbeat is empty and infrequent,
// and serves only to detect lost servers.

const (
	idleBeatEvery = 2 * time.Second
	goneAfter     = 3 * idleBeatEvery
	// staleAfter is how long a job's state is repeated if its host does not confirm it.
	staleAfter = time.Second
	// bundleBytes is the size at which a heartbeat continues in another message.
	bundleBytes = 512 << 10
)

// heartbeatSubject returns the NATS subject of a node's heartbeats. The node "*" matches all nodes.
func heartbeatSubject(node string) string { return ctl.Subject(node) + ".heartbeat" }

// outbox holds the latest state of each active job, for the server's next heartbeat.
type outbox struct {
	mu     sync.Mutex
	latest map[*hostDriver]jobBeat // guarded by mu
	filled chan struct{}           // signaled when latest stops being empty
}

type jobBeat struct {
	frame []byte
	at    time.Time
}

func (o *outbox) put(d *hostDriver, h *wire.Header, payload []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.latest) == 0 {
		o.latest = map[*hostDriver]jobBeat{}
		signal(o.filled)
	}
	o.latest[d] = jobBeat{wire.Append(nil, h, payload), time.Now()}
}

func (o *outbox) remove(d *hostDriver) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.latest, d)
}

// active reports whether any job is active.
func (o *outbox) active() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.latest) > 0
}

// bundles returns the payloads of the server's next heartbeat, usually just one, and reports whether any job is active.
// It drops stale job states.
func (o *outbox) bundles() (payloads [][]byte, awake bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var payload []byte
	for d, b := range o.latest {
		if time.Since(b.at) > staleAfter {
			delete(o.latest, d)
			continue
		}
		if len(payload) > 0 && len(payload)+len(b.frame) > bundleBytes {
			payloads, payload = append(payloads, payload), nil
		}
		payload = roster.AppendToBundle(payload, b.frame)
	}
	return append(payloads, payload), len(o.latest) > 0
}

// sendHeartbeats sends the server's heartbeats until ctx ends.
func (n *Node) sendHeartbeats(ctx context.Context) error {
	h := wire.Header{Kind: wire.Serving, Job: "ctl", Worker: n.opts.Name}
	for ctx.Err() == nil {
		payloads, awake := n.outbox.bundles()
		for _, payload := range payloads {
			if err := n.opts.Control.Publish(heartbeatSubject(n.opts.Name), &h, payload); err != nil {
				n.opts.Logger.Debug("not sent", "kind", h.Kind, "err", err)
			}
		}
		if ctl.Sleep(ctx, wake.Next(roster.BeatEvery)) && !awake {
			select {
			case <-n.outbox.filled:
			case <-time.After(wake.Next(idleBeatEvery)):
			case <-ctx.Done():
			}
		}
	}
	return nil
}
