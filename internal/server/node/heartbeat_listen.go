package node

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/server/roster"
)

// interest records which active jobs need the heartbeats of other servers, because no beacon replaces them.
type interest struct {
	mu      sync.Mutex
	needs   map[*hostDriver]bool // has an entry for each active job; guarded by mu
	changed chan struct{}
}

// set records whether the job of d is active, and whether it then needs the other servers' heartbeats.
func (in *interest) set(d *hostDriver, active, needs bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	needed, wasActive := in.needs[d]
	if active {
		in.needs[d] = needs
	} else {
		delete(in.needs, d)
	}
	if active != wasActive || active && needs != needed {
		signal(in.changed)
	}
}

// inOthers reports whether the server must receive the other servers' heartbeats. Without an active job it must,
// because no coordinator then watches them.
func (in *interest) inOthers() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, needs := range in.needs {
		if needs {
			return true
		}
	}
	return len(in.needs) == 0
}

// receiveHeartbeats receives the server's own heartbeats until ctx ends, and those of the other servers while they are
// needed.
func (n *Node) receiveHeartbeats(ctx context.Context) error {
	p := &peers{self: n.opts.Name, silence: map[string]time.Duration{}}
	endPrevious := func() error { return nil }
	defer func() { endPrevious() }()
	for ctx.Err() == nil {
		all, from := n.interest.inOthers(), n.opts.Name
		if all {
			from = "*"
			p.resume(time.Now())
		}
		sub, err := n.opts.Control.Subscribe(heartbeatSubject(from), func(subject string, m *wire.Message) {
			defer m.Release()
			if m.Kind != wire.Serving || m.Worker == "" || subject != heartbeatSubject(m.Worker) {
				return
			}
			if all {
				n.noteGone(p.hear(m.Worker, time.Now()))
			}
			n.deliver(m.Worker, bytes.Clone(m.Tail))
		})
		if err != nil {
			return fmt.Errorf("heartbeats of servers: %w", err)
		}
		endPrevious()
		endPrevious = sub.Unsubscribe
		for ctx.Err() == nil && n.interest.inOthers() == all {
			select {
			case <-n.interest.changed:
			case <-ctx.Done():
			}
		}
	}
	return nil
}

// noteGone starts an audit of the idle jobs if any servers are gone.
func (n *Node) noteGone(servers []string) {
	if len(servers) > 0 {
		n.opts.Logger.Debug("servers are gone; checking the checkpoint copies of idle jobs", "servers", strings.Join(servers, ","))
		signal(n.peerGone)
	}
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

// peers detects servers that have stopped sending heartbeats. It counts their silence only while this server subscribes
// to them and receives its own, so that a broker outage does not make them look lost.
type peers struct {
	self string

	mu      sync.Mutex // guards the fields below
	echoed  time.Time
	silence map[string]time.Duration
}

// resume records that the server subscribes to the others' heartbeats from now on.
func (p *peers) resume(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.echoed = now
}

// hear records a heartbeat from node, and returns the servers that have now been silent long enough to be considered
// lost.
func (p *peers) hear(node string, now time.Time) (gone []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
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
