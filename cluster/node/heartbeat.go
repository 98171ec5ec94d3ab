package node

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"tributary/cluster/internal/ctl"
	"tributary/cluster/roster"
	"tributary/comm"
	"tributary/comm/wire"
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

// exchangeHeartbeats sends the server's heartbeats and receives those of all servers until ctx ends.
func (n *Node) exchangeHeartbeats(ctx context.Context) error {
	p := peers{self: n.opts.Name, silence: map[string]time.Duration{}}
	sub, err := n.opts.Control.Subscribe(heartbeatSubject("*"), func(subject string, m *wire.Message) {
		defer m.Release()
		if m.Kind != wire.Serving || m.Worker == "" || subject != heartbeatSubject(m.Worker) {
			return
		}
		if gone := p.hear(m.Worker, time.Now()); len(gone) > 0 {
			n.opts.Logger.Debug("servers are gone; checking the checkpoint copies of idle jobs", "servers", strings.Join(gone, ","))
			signal(n.peerGone)
		}
		n.deliver(m.Worker, bytes.Clone(m.Tail))
	})
	if err != nil {
		return fmt.Errorf("heartbeats of servers: %w", err)
	}
	defer sub.Unsubscribe()
	h := wire.Header{Kind: wire.Serving, Job: "ctl", Worker: n.opts.Name}
	for ctx.Err() == nil {
		payloads, awake := n.outbox.bundles()
		for _, payload := range payloads {
			if err := n.opts.Control.Publish(heartbeatSubject(n.opts.Name), &h, payload); err != nil {
				n.opts.Logger.Debug("not sent", "kind", h.Kind, "err", err)
			}
		}
		if ctl.Sleep(ctx, untilNext(roster.BeatEvery)) && !awake {
			select {
			case <-n.outbox.filled:
			case <-time.After(untilNext(idleBeatEvery)):
			case <-ctx.Done():
			}
		}
	}
	return nil
}

// deliver unpacks the heartbeat of the server named from, and passes each job's part to that job's host and coordinator
// on this node.
func (n *Node) deliver(from string, bundle []byte) {
	beats, err := roster.Unbundle(bundle)
	if err != nil {
		n.opts.Logger.Debug("refused", "server", from, "err", err)
	}
	for _, m := range beats {
		r := n.run([]byte(m.Job))
		if r == nil || m.Worker != from || !r.sameVersion(m) {
			continue
		}
		if cd := r.coordinator(); cd != nil && cd.runs.Load() {
			cd.heartbeat("server."+from, wire.NewMessage(m.Header, m.Tail, nil))
		}
		if d := r.host.Load(); d != nil {
			d.hear(comm.ServersSubject(m.Job, from), m)
		}
	}
}

// peers detects servers that have stopped sending heartbeats. It counts their silence only while this server receives
// its own heartbeats, so that a broker outage does not make them look lost.
type peers struct {
	self    string
	echoed  time.Time
	silence map[string]time.Duration
}

// hear records a heartbeat from node, and returns the servers that have now been silent long enough to be considered
// lost.
func (p *peers) hear(node string, now time.Time) (gone []string) {
	if node != p.self {
		p.silence[node] = 0
		return nil
	}
	worked := min(now.Sub(p.echoed), idleBeatEvery)
	p.echoed = now
	for node := range p.silence {
		if p.silence[node] += worked; p.silence[node] >= goneAfter {
			delete(p.silence, node)
			gone = append(gone, node)
		}
	}
	return gone
}
