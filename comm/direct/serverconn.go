package direct

import (
	"errors"
	"sync/atomic"

	"tributary/comm"
	"tributary/comm/wire"
)

// ServerConn is a node's connection for tensors: to all workers at its endpoint
// directly, to others through the broker.
type ServerConn struct {
	comm.Conn // the broker's
	local     comm.Conn
	port      comm.Port

	msgsOut, bytesOut atomic.Uint64 // of those at the endpoint
}

// NewServerConn returns one over a connection to the broker and the broker inside
// the process that an [Endpoint] serves. Both connections close with the ServerConn.
func NewServerConn(broker comm.Conn, inside *comm.Memory) *ServerConn {
	return &ServerConn{Conn: broker, local: inside.Connect("direct endpoint"), port: inside.Port()}
}

// Publish implements [comm.Conn].
func (g *ServerConn) Publish(subject string, h *wire.Header, tail []byte) error {
	if h.Kind == wire.Address { // it carries access: the broker judges who may read it
		return g.Conn.Publish(subject, h, tail)
	}
	if n, err := g.directly(subject, h, tail, false); n > 0 || err != nil {
		return err
	}
	return g.Conn.Publish(subject, h, tail)
}

// Share implements [comm.Sharer].
func (g *ServerConn) Share(subject string, h *wire.Header, tail []byte, listeners int) error {
	if n, err := g.directly(subject, h, tail, true); n >= listeners || err != nil {
		return err
	}
	return comm.Share(g.Conn, subject, h, tail, listeners)
}

// Cast implements [comm.Caster]. Counting subscriptions would not do: idle workers listen
// to parameters, too, and may be here while one that serves a rank is not.
func (g *ServerConn) Cast(subject string, h *wire.Header, tail []byte, inboxes []string) error {
	all := g.port.Listens(inboxes) // before sending: a worker that leaves meanwhile asks again
	if _, err := g.directly(subject, h, tail, true); err != nil || all {
		return err
	}
	return comm.Share(g.Conn, subject, h, tail, len(inboxes))
}

// directly returns how many subscriptions at the endpoint took the message.
func (g *ServerConn) directly(subject string, h *wire.Header, tail []byte, lend bool) (int, error) {
	f, err := comm.Encode(subject, h, tail, lend)
	if err != nil {
		return 0, err
	}
	defer f.Release()
	n := g.port.Publish(subject, f)
	g.msgsOut.Add(uint64(n))
	g.bytesOut.Add(uint64(n) * uint64(f.Len()))
	return n, nil
}

// Subscribe implements [comm.Conn]. The handler may run on two goroutines. Questions for the
// address count only if they come through the broker, which then lets their sender in.
func (g *ServerConn) Subscribe(subject string, f func(string, *wire.Message)) (comm.Subscription, error) {
	near, err := g.local.Subscribe(subject, func(subject string, m *wire.Message) {
		if m.Kind == wire.AskAddress {
			m.Release()
			return
		}
		f(subject, m)
	})
	if err != nil {
		return nil, err
	}
	far, err := g.Conn.Subscribe(subject, f)
	if err != nil {
		return nil, errors.Join(err, near.Unsubscribe())
	}
	return both{near, far}, nil
}

type both [2]comm.Subscription

func (b both) Unsubscribe() error { return errors.Join(b[0].Unsubscribe(), b[1].Unsubscribe()) }

// Stats implements [comm.Conn].
func (g *ServerConn) Stats() comm.Stats {
	s, near := g.Conn.Stats(), g.local.Stats()
	s.MsgsOut += g.msgsOut.Load()
	s.BytesOut += g.bytesOut.Load()
	s.MsgsIn += near.MsgsIn
	s.BytesIn += near.BytesIn
	s.Dropped += near.Dropped
	s.Malformed += near.Malformed
	return s
}

// Close implements [comm.Conn].
func (g *ServerConn) Close() error { return errors.Join(g.local.Close(), g.Conn.Close()) }

// Deprecated: use [ServerConn].
type Gate = ServerConn

// Deprecated: use [NewServerConn].
var NewGate = NewServerConn
