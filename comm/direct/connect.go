package direct

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"tributary/comm"
)

// A server that is only busy looks like one that has failed, and its tensors would then overload the broker's link. So
// a worker falls back to the broker only after busyAttempts in a row that timed out, or whose connections ended within
// steadyAfter.
const (
	busyAttempts = 3
	steadyAfter  = time.Minute
)

// attach keeps a connection to an endpoint until ctx ends, or the endpoint cannot be reached.
func (r *Router) attach(ctx context.Context, n *node, addr string) {
	var err error
	connected := false
	for attempts := 0; attempts < busyAttempts && ctx.Err() == nil; attempts++ {
		var c *Conn
		if c, err = r.dial(ctx, n, addr); err != nil {
			if mayBeBusy := timedOut(err) && (!n.lost.IsZero() || !isDialError(err)); !mayBeBusy {
				break
			}
			continue
		}
		connected = true
		began := time.Now()
		r.use(ctx, n, c, addr)
		if time.Since(began) >= steadyAfter {
			attempts = 0
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// A slow broker lets access tokens expire. The tensors then wait for the next token: on the broker they would delay
	// the tokens of all other workers, too.
	awaitsAdmission := err != nil && !isDialError(err) && time.Since(n.lost) < lastWay
	if ctx.Err() == nil && !awaitsAdmission {
		n.failed = true
		// A server that has just ended is not reported. If it lives, it tells its address again.
		if !connected {
			n.reason = briefReason(err)
		}
		r.log.Debug("no direct connection: the broker carries tensors", "addr", addr, "err", err)
	}
	n.busy = false
	n.stop()
	n.ended()
}

// dial connects to the endpoint at addr, or else to its port on the broker's host: a machine with several addresses
// may have announced the wrong one. The endpoint's ID and certificate keep another server from being taken for it.
func (r *Router) dial(ctx context.Context, n *node, addr string) (*Conn, error) {
	sockets := int(n.sockets.Load())
	c, err := dial(ctx, addr, r.as(n), r.workers.Load(), sockets)
	hostPort, identity, _ := strings.Cut(addr, " ")
	host, port, _ := net.SplitHostPort(hostPort) // A malformed address has failed already.
	if err == nil || identity == "" || r.brokerHost == "" || r.brokerHost == host {
		return c, err
	}
	beside := net.JoinHostPort(r.brokerHost, port) + " " + identity
	if c, err := dial(ctx, beside, r.as(n), r.workers.Load(), sockets); err == nil {
		return c, nil
	}
	return nil, err
}

// hostOf returns the host at which conn has reached its broker, or "" if it is not known.
func hostOf(conn comm.Conn) string {
	nc := comm.Raw(conn)
	if nc == nil {
		return ""
	}
	u, err := url.Parse(nc.ConnectedUrl())
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// use makes c the connection to n until it is lost or ctx ends, and then closes it.
func (r *Router) use(ctx context.Context, n *node, c *Conn, addr string) {
	r.mu.Lock()
	n.subs = c // later subscriptions add themselves
	for m := range n.access {
		r.showLocked(n, m)
	}
	r.joinLocked(n)
	r.mu.Unlock()
	// The endpoint must register the subscriptions before it receives any request.
	if err := c.Flush(ctx); err == nil {
		r.log.Info("direct connection", "addr", addr, "shared_memory", c.Near(), "tls", c.encrypted(), "sockets", c.sockets())
		r.mu.Lock()
		n.conn, n.failed, n.reason = c, false, ""
		r.mu.Unlock()
		n.ended()
		select {
		case <-c.Lost():
			r.log.Info("direct connection lost", "addr", addr)
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	n.subs, n.conn = nil, nil
	n.lost = time.Now()
	for _, s := range r.subs {
		delete(s.direct, c)
	}
	r.mu.Unlock()
	if err := c.Close(); err != nil {
		r.log.Warn("direct connection", "addr", addr, "err", err)
	}
}

// Unreachable returns, as "HOST:PORT (reason)" and sorted, the servers that answer a worker through the broker, and to
// which it cannot connect. The broker carries their tensors.
func (r *Router) Unreachable(job, worker string) (servers []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for addr, n := range r.nodes {
		if _, uses := n.access[member{job, worker}]; uses && n.reason != "" && time.Since(n.heard) < routeTTL {
			hostPort, _, _ := strings.Cut(addr, " ")
			servers = append(servers, hostPort+" ("+n.reason+")")
		}
	}
	slices.Sort(servers)
	return servers
}

func timedOut(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}

// isDialError reports whether err means that no TCP connection was established.
func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// briefReason describes an error of [dial] in one line, without the address.
func briefReason(err error) string {
	if timedOut(err) {
		return "no answer"
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return strings.ReplaceAll(err.Error(), "\n", ": ")
}
