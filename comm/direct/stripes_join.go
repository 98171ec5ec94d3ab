package direct

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// Each socket of a [stripedConn] begins like a connection of its own: with the greeting, TLS and a CONNECT line, which
// also has a [position]. The endpoint answers +OK. The stream over all sockets then begins with another CONNECT line.

// maxSockets is the most sockets that a connection may have.
const maxSockets = 16

// position says to which connection a socket belongs.
type position struct {
	Connection string `json:"connection,omitempty"` // a secret that the client draws
	Socket     int    `json:"socket,omitempty"`
	Sockets    int    `json:"sockets,omitempty"`
}

func (p position) valid() bool {
	return p.Connection != "" && 1 < p.Sockets && p.Sockets <= maxSockets && 0 <= p.Socket && p.Socket < p.Sockets
}

// openStriped opens count sockets at once, and returns their stream and the first one's nonce.
func (t target) openStriped(ctx context.Context, count int) (_ net.Conn, nonce string, _ error) {
	t.patience *= 2 // The handshakes share a link that may be slow.
	secret, sockets, nonces := rand.Text(), make([]*socket, count), make([]string, count)
	g, ctx := errgroup.WithContext(ctx)
	for i := range sockets {
		g.Go(func() error {
			timeout := t.patience
			if i == 0 { // One socket suffices to find that the endpoint is unreachable.
				timeout = dialTimeout
			}
			nc, nonce, err := t.openTCP(ctx, timeout)
			if err != nil {
				return err
			}
			sockets[i], nonces[i] = newSocket(nc), nonce
			return t.join(ctx, sockets[i], nonce, position{secret, i, count})
		})
	}
	if err := g.Wait(); err != nil {
		closeSockets(sockets)
		return nil, "", err
	}
	return newStripedConn(sockets), nonces[0], nil
}

// join authenticates on s, and waits until the endpoint has accepted it for the given position.
func (t target) join(ctx context.Context, s *socket, nonce string, at position) error {
	defer context.AfterFunc(ctx, func() { belowTLS(s.Conn).Close() })()
	line, err := t.who.connectAt(nonce, at)
	if err != nil {
		return err
	}
	if err := s.SetDeadline(time.Now().Add(t.patience)); err != nil {
		return err
	}
	if _, err := io.WriteString(s, line+"\r\n"); err != nil {
		return err
	}
	for {
		answer, err := s.in.ReadSlice('\n')
		if err != nil {
			return err
		}
		switch op, args, _ := bytes.Cut(bytes.TrimSpace(answer), []byte(" ")); string(op) {
		case "+OK":
			return nil
		case "-ERR":
			return fmt.Errorf("refused: %s", args)
		}
	}
}

// errJoins ends the conversation on a socket that becomes a part of a connection.
var errJoins = errors.New("the socket joins others")

// groupKey is what all sockets of a connection have in common. A socket that differs in anything cannot join them.
type groupKey struct {
	connection string
	sockets    int
	member
	access    string
	encrypted bool
}

// group holds the sockets of a connection until all have arrived.
type group struct {
	sockets []*socket
	nonce   string // of the first socket
	expiry  *time.Timer
}

// groups holds an endpoint's incomplete connections.
type groups struct {
	mu      sync.Mutex
	waiting map[groupKey]*group // guarded by mu
	closed  bool                // guarded by mu
}

// add takes over nc, which has authenticated with h. It returns the group if that is now complete, and otherwise nil.
// A group that is incomplete at its first socket's deadline is closed.
func (gs *groups) add(nc net.Conn, h *hello, nonce string, deadline time.Time) *group {
	key := groupKey{h.Connection, h.Sockets, member{h.Job, h.Worker}, h.Access, isEncrypted(nc)}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	g := gs.waiting[key]
	if gs.closed || g != nil && g.sockets[h.Socket] != nil {
		belowTLS(nc).Close()
		return nil
	}
	if g == nil {
		g = gs.beginLocked(key, deadline)
	}
	g.sockets[h.Socket] = newSocket(nc)
	if h.Socket == 0 {
		g.nonce = nonce
	}
	if slices.Contains(g.sockets, nil) {
		return nil
	}
	g.expiry.Stop()
	delete(gs.waiting, key)
	return g
}

func (gs *groups) beginLocked(key groupKey, deadline time.Time) *group {
	g := &group{sockets: make([]*socket, key.sockets)}
	g.expiry = time.AfterFunc(time.Until(deadline), func() {
		gs.mu.Lock()
		defer gs.mu.Unlock()
		if gs.waiting[key] == g {
			delete(gs.waiting, key)
			closeSockets(g.sockets)
		}
	})
	if gs.waiting == nil {
		gs.waiting = map[groupKey]*group{}
	}
	gs.waiting[key] = g
	return g
}

// close closes all sockets that wait, and those that arrive later.
func (gs *groups) close() {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.closed = true
	for _, g := range gs.waiting {
		g.expiry.Stop()
		closeSockets(g.sockets)
	}
	clear(gs.waiting)
}

// join accepts nc, which has authenticated with h, as a part of a connection. If it is the last, join serves that
// connection until it ends.
func (e *Endpoint) join(nc net.Conn, h *hello, nonce string) {
	deadline := e.passes.helloDeadline()
	err := nc.SetDeadline(deadline)
	if err == nil {
		_, err = io.WriteString(nc, "+OK\r\n")
	}
	if err != nil {
		nc.Close()
		return
	}
	if g := e.groups.add(nc, h, nonce, deadline); g != nil {
		e.converse(newStripedConn(g.sockets), g.nonce)
	}
}
