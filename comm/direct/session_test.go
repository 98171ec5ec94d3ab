package direct

import (
	"io"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/test/bubble"
)

// After --renew, the new holder of a name asks for tokens. That must not keep the revoked holder connected.
func TestTokenIsNotRenewedByAnotherSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := serveOne(nil)
		revoked := s.Grant(AccessRequest{Job: "j", Name: "w", Session: 1})
		s.say(`CONNECT {"job":"j","worker":"w","access":%q}`, revoked)
		if refusals := s.refusals(); len(refusals) > 0 {
			t.Fatal(refusals)
		}
		renewed := ""
		for range 4 {
			renewed = s.Grant(AccessRequest{Job: "j", Name: "w", Session: 2})
			s.live(confirmEvery)
		}
		select {
		case <-s.ended:
		default:
			t.Error("the revoked holder is still connected after 20 s")
		}
		if !s.passes.holds(member{"j", "w"}, renewed, time.Now()) {
			t.Error("the new holder's token has expired")
		}
		s.nc.Close()
	})
}

// reconnecting is a broker connection whose number of reconnections a test sets.
type reconnecting struct {
	comm.Conn
	count atomic.Uint64
}

func (c *reconnecting) Stats() comm.Stats { return comm.Stats{Reconnects: c.count.Load()} }

func TestRouterChangesItsSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		broker := comm.NewMemory()
		shard, conn := broker.Connect("shard"), &reconnecting{Conn: broker.Connect("w")}
		defer shard.Close()
		asked := make(chan uint64, 1000)
		if _, err := shard.Subscribe(comm.ShardAll("j", 0), func(_ string, m *wire.Message) {
			if m.Kind == wire.AskAddress {
				asked <- m.Seq
			}
			m.Release()
		}); err != nil {
			t.Fatal(err)
		}
		r := NewRouter(conn, Client{}, slog.New(slog.DiscardHandler))
		defer r.Close()
		if err := r.Publish(comm.ShardSubject("j", 0, "w"), &wire.Header{Kind: wire.Where, Job: "j", Worker: "w"}, nil); err != nil {
			t.Fatal(err)
		}
		var sessions []uint64
		after := func(d time.Duration, want int) {
			t.Helper()
			<-time.After(d)
			for synctest.Wait(); len(asked) > 0; {
				sessions = slices.Compact(append(sessions, <-asked))
			}
			if len(sessions) != want {
				t.Errorf("%d sessions, want %d", len(sessions), want)
			}
		}
		after(time.Minute, 1)
		conn.count.Add(1)
		after(confirmEvery, 2)
		after(sessionLife, 3)
	})
}

// A connection that sends nothing is closed, with or without TLS.
func TestSilentConnectionIsClosed(t *testing.T) {
	for _, secure := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			e := &Endpoint{opts: EndpointOptions{Logger: slog.New(slog.DiscardHandler)}, port: comm.NewMemory().Port(), links: map[*link]struct{}{}}
			if secure {
				var err error
				if e.opts.Certificate, err = NewCertificate(""); err != nil {
					t.Fatal(err)
				}
			}
			near, far := net.Pipe()
			go e.serve(far)
			near.SetReadDeadline(time.Now().Add(helloTimeout + time.Second)) // in virtual time
			if _, err := io.ReadAll(near); err != nil {
				t.Errorf("TLS %t: %v", secure, err)
			}
		})
	}
}
