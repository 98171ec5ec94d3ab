package direct

import (
	"log/slog"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/test/bubble"
)

// requestCounter is a broker connection that counts the requests for addresses, and loses all messages.
type requestCounter struct {
	comm.Conn
	requests int
}

func (c *requestCounter) Publish(_ string, h *wire.Header, _ []byte) error {
	if h.Kind == wire.AskAddress {
		c.requests++
	}
	return nil
}

func TestAddressIsNotRequestedAgainWhileAnswersArrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		conn := &requestCounter{Conn: comm.NewMemory().Connect("w")}
		r := NewRouter(conn, Client{}, slog.New(slog.DiscardHandler))
		defer r.Close()
		answered := place{member{"j", "w"}, 0}
		silent := place{member{"j", "w"}, 1}
		for _, at := range []place{answered, silent} {
			r.routes[at] = &route{since: time.Now(), asked: time.Now(), known: make(chan struct{})}
		}
		<-time.After(2 * time.Second)
		r.learn(answered, 0, "", "", 1)
		if !r.pending(silent, r.routes[silent]) || conn.requests != 0 {
			t.Errorf("%d requests just after another shard's answer, want none and a pending route", conn.requests)
		}
		<-time.After(time.Second)
		if !r.pending(silent, r.routes[silent]) || conn.requests != 1 {
			t.Errorf("%d requests after a second of silence, want one and a pending route", conn.requests)
		}
	})
}
