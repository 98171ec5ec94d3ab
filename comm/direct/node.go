package direct

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// node is an endpoint, as a [Router] sees it: being dialled, connected or lost.
type node struct {
	// access has the token of each member that was told the address; "" of endpoints that give
	// none, but ask for credentials.
	access map[member]string
	subs   *Conn // has the subscriptions; nil while it is being dialled and after it was lost
	conn   *Conn // the same, once the endpoint knows of them
	busy   bool  // attach runs
	stop   context.CancelFunc
	retry  time.Time     // not before
	tried  chan struct{} // closed by ended, when the first attempt to connect has
	ended  func()
}

func newNode() *node {
	n := &node{access: map[member]string{}, tried: make(chan struct{})}
	n.ended = sync.OnceFunc(func() { close(n.tried) })
	return n
}

// takes reports whether the endpoint lets somebody here subscribe to a subject.
func (n *node) takes(subject string) bool {
	for m, token := range n.access {
		if token == "" || m.may(false, subject) {
			return true
		}
	}
	return false
}

// attach connects to an endpoint and keeps the connection until it is lost, or ctx ends.
func (r *Router) attach(ctx context.Context, n *node, addr string) {
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		n.busy = false
		n.stop()
		n.ended()
	}()
	c, err := Dial(ctx, addr, r.as(n))
	if err != nil {
		r.log.Debug("no direct connection: the broker carries tensors", "addr", addr, "err", err)
		return
	}
	r.mu.Lock()
	n.subs = c // subscriptions to come join by themselves
	for m := range n.access {
		r.showLocked(n, m)
	}
	r.joinLocked(n)
	r.mu.Unlock()
	// The node must know of the subscriptions before it hears from us.
	if err := c.Flush(ctx); err == nil {
		r.log.Info("direct connection", "addr", addr, "shared_memory", c.Near())
		r.mu.Lock()
		n.conn = c
		r.mu.Unlock()
		n.ended()
		select {
		case <-c.Lost():
			r.log.Info("direct connection lost: the broker carries tensors", "addr", addr)
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	n.subs, n.conn = nil, nil
	for _, s := range r.subs {
		delete(s.direct, c)
	}
	r.mu.Unlock()
	if err := c.Close(); err != nil {
		r.log.Warn("direct connection", "addr", addr, "err", err)
	}
}

// as is a client that connects to an endpoint first.
func (r *Router) as(n *node) Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	who := r.who
	for m, token := range n.access {
		if token != "" {
			who.Job, who.Worker, who.Access = m.job, m.worker, token
		}
	}
	return who
}

// showLocked shows an endpoint the token of a member.
func (r *Router) showLocked(n *node, m member) {
	if token := n.access[m]; token != "" {
		n.subs.show(Client{Name: r.who.Name, Job: m.job, Worker: m.worker, Access: token})
	}
}

// joinLocked makes all subscriptions at an endpoint that it takes and does not have. An error
// means that the connection is lost already.
func (r *Router) joinLocked(n *node) {
	for _, s := range r.subs {
		if s.direct[n.subs] != nil || !n.takes(s.subject) {
			continue
		}
		if sub, err := n.subs.SubscribeInto(s.subject, s.into, s.handle); err == nil {
			s.direct[n.subs] = sub
		}
	}
}

// Subscribe implements [comm.Conn]. The handler may run on several goroutines,
// one for each connection.
func (r *Router) Subscribe(subject string, f func(string, *wire.Message)) (comm.Subscription, error) {
	return r.SubscribeInto(subject, nil, f)
}

// SubscribeInto implements [comm.Receiver], for what comes directly.
func (r *Router) SubscribeInto(subject string, into comm.Destination, f func(string, *wire.Message)) (comm.Subscription, error) {
	s := &routedSub{router: r, subject: subject, into: into, direct: map[*Conn]comm.Subscription{}, handle: func(subject string, m *wire.Message) {
		if m.Kind == wire.Address {
			worker := subject[strings.LastIndexByte(subject, '.')+1:]
			r.learn(place{member{m.Job, worker}, int(m.Shard)}, m.Text, string(m.Tail))
			m.Release()
			return
		}
		f(subject, m)
	}}
	var err error
	if s.broker, err = r.Conn.Subscribe(subject, s.handle); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subs = append(r.subs, s)
	for _, n := range r.nodes {
		if n.subs != nil {
			r.joinLocked(n)
		}
	}
	return s, nil
}

// routedSub is a subscription at the broker and at all endpoints.
type routedSub struct {
	router  *Router
	subject string
	into    comm.Destination
	handle  func(string, *wire.Message)
	broker  comm.Subscription
	direct  map[*Conn]comm.Subscription // guarded by router.mu
}

// Unsubscribe implements [comm.Subscription].
func (s *routedSub) Unsubscribe() error {
	r := s.router
	r.mu.Lock()
	r.subs = slices.DeleteFunc(r.subs, func(x *routedSub) bool { return x == s })
	subs := s.direct
	s.direct = nil
	if !slices.ContainsFunc(r.subs, func(x *routedSub) bool { return x.subject == s.subject }) {
		r.forgetLocked(s.subject)
	}
	r.mu.Unlock()
	for _, sub := range subs {
		sub.Unsubscribe() // that of a lost connection has ended
	}
	return s.broker.Unsubscribe()
}

// forgetLocked ends what a member has to do with endpoints whose inbox is given up.
func (r *Router) forgetLocked(inbox string) {
	for at, x := range r.routes {
		if comm.WorkerSubject(at.job, at.worker) != inbox {
			continue
		}
		delete(r.routes, at)
		if n := x.node; n != nil {
			if delete(n.access, at.member); len(n.access) == 0 && n.busy {
				if n.stop(); n.conn != nil { // it can be reached: the next member connects at once
					maps.DeleteFunc(r.nodes, func(_ string, other *node) bool { return other == n })
				}
			}
		}
	}
}
