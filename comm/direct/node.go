package direct

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
)

// node is a [Router]'s state for one endpoint, which is being dialled, connected or lost.
type node struct {
	// access holds the token of each member that received the endpoint's address. The token is "" if the endpoint
	// requires credentials instead.
	access map[member]string
	subs   *Conn // the connection with the subscriptions; nil while dialling and after a loss
	conn   *Conn // equals subs once the endpoint has registered the subscriptions
	busy   bool  // attach is running
	stop   context.CancelFunc
	retry  time.Time     // earliest time of the next connection attempt
	tried  chan struct{} // closed by ended with the first connection, or when attach gives up
	ended  func()
	heard  time.Time // when the server last told this address
	lost   time.Time // when the last connection ended; written only by attach
	failed bool      // attach has given up, and there has been no connection since
	reason string    // why the endpoint of a live server cannot be reached, or ""

	sockets atomic.Int64 // for the next connection, as the server last told
}

func newNode() *node {
	n := &node{access: map[member]string{}, tried: make(chan struct{})}
	n.ended = sync.OnceFunc(func() { close(n.tried) })
	return n
}

// abort breaks the connection to the endpoint of a failed server, if there is one. A tensor that has half arrived
// would otherwise occupy its destination until the connection times out. n may be nil.
func (n *node) abort() {
	if n != nil && n.subs != nil {
		n.subs.link.nc.Close()
	}
}

// takes reports whether the endpoint allows any worker of this process to subscribe to subject.
func (n *node) takes(subject string) bool {
	for m, token := range n.access {
		if token == "" || m.may(false, subject) {
			return true
		}
	}
	return false
}

// as returns the identity with which to dial n: the router's own, plus one member's access token if there is any.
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

// showLocked presents m's access token, if it has one, to the endpoint n.
func (r *Router) showLocked(n *node, m member) {
	if token := n.access[m]; token != "" {
		n.subs.show(Client{Name: r.who.Name, Job: m.job, Worker: m.worker, Access: token})
	}
}

// joinLocked creates each of the router's subscriptions that endpoint n allows and does not have yet. It ignores
// errors, which mean that the connection is already lost.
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

// SubscribeInto implements [comm.Receiver]. into applies only to messages that arrive on direct connections.
func (r *Router) SubscribeInto(subject string, into comm.Destination, f func(string, *wire.Message)) (comm.Subscription, error) {
	s := &routedSub{router: r, subject: subject, into: into, direct: map[*Conn]comm.Subscription{}, handle: func(subject string, m *wire.Message) {
		if m.Kind == wire.Address {
			worker := subject[strings.LastIndexByte(subject, '.')+1:]
			r.workers.Store(m.Ranks)
			if wire.HandedOverOf(&m.Header).Is {
				r.noteHandover(place{member{m.Job, worker}, int(m.Shard)}, m.Epoch)
			}
			for _, at := range r.learn(place{member{m.Job, worker}, int(m.Shard)}, m.Epoch, m.Text, string(m.Tail), wire.SocketsOf(&m.Header).Count) {
				r.ask(at)
			}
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

// Unsubscribe ends the subscription on the broker and on all direct connections.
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
		sub.Unsubscribe() // fails only for a lost connection
	}
	return s.broker.Unsubscribe()
}

// forgetLocked removes the routes and access tokens of the worker whose inbox was unsubscribed, and closes connections
// that no other worker uses.
func (r *Router) forgetLocked(inbox string) {
	for at, x := range r.routes {
		if comm.WorkerSubject(at.job, at.worker) != inbox {
			continue
		}
		delete(r.routes, at)
		if n := x.node; n != nil {
			if delete(n.access, at.member); len(n.access) == 0 && n.busy {
				if n.stop(); n.conn != nil { // the endpoint is reachable, so the next member may connect at once
					maps.DeleteFunc(r.nodes, func(_ string, other *node) bool { return other == n })
				}
			}
		}
	}
}
