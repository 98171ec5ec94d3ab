package node

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"tributary/checkpoint"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/base/pieces/flow"
)

// dialAgain is how long checkpoint transfers use the broker after a direct connection to a server has failed.
const dialAgain = time.Minute

// addressAttempts is how often a server asks for the token of an endpoint that it knows to exist. If a busy broker
// delays the answer, the copies would otherwise add to that broker's load.
const addressAttempts = 4

// way is the route for checkpoint transfers from one server. It uses a direct connection while files are being fetched,
// which avoids the broker and several copies in memory, and otherwise falls back to the broker.
type way struct {
	link       *flow.Link   // of the transfers in progress; the first of them replaces it
	firstPiece atomic.Int64 // the length of the latest file's first piece, which predicts that of the next

	mu    sync.Mutex
	users int       // transfers in progress; guarded by mu, as are all fields below
	conn  comm.Conn // nil if there is no direct connection
	sub   comm.Subscription
	retry time.Time // the earliest time for another attempt to connect
	reask time.Time // the earliest time for another attempt without a known address
}

// enter returns the route to the named server and registers one file transfer on it. The caller must call leave when
// the transfer ends.
func (t *transfers) enter(to string) *way {
	t.mu.Lock()
	w := t.ways[to]
	if w == nil {
		w = &way{}
		t.ways[to] = w
	}
	t.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.users++; w.users == 1 {
		w.link = &flow.Link{Beating: func() bool { return t.isFit(to) }}
		w.firstPiece.Store(checkpoint.PieceLen)
	}
	return w
}

// connect tries to give the route w a direct connection to the server at address. If that fails, transfers continue
// through the broker. If address is empty, it asks that server.
func (t *transfers) connect(ctx context.Context, w *way, to, address string) {
	o := &t.job.node.opts
	w.mu.Lock()
	defer w.mu.Unlock()
	if o.Dial == nil && o.DialWithToken == nil || w.conn != nil || time.Now().Before(w.retry) {
		return
	}
	if address == "" && time.Now().Before(w.reask) {
		return
	}
	request := wire.Header{Kind: wire.AskAddress, Seq: rand.Uint64()}
	var token string
	if address == "" || o.DialWithToken != nil {
		current, answered := "", false
		for range addressAttempts {
			if current, token, answered = t.askAddress(ctx, to, request); answered || address == "" {
				break
			}
		}
		address = cmp.Or(address, current)
	}
	if ctx.Err() != nil {
		return
	}
	if address == "" {
		w.reask = time.Now().Add(dialAgain)
		return
	}
	conn, err := t.dialWith(ctx, address, token)
	if err == nil {
		if w.sub, err = conn.Subscribe(comm.FilesSubject(t.job.rec.Name, o.Name, to), t.handle); err == nil {
			if w.conn = conn; o.DialWithToken != nil {
				t.renewToken(w, conn, to, request)
			}
			return
		}
		conn.Close() // the connection is already lost
	}
	w.retry = time.Now().Add(dialAgain)
	t.job.log.Debug("no direct connection: the broker carries copies", "server", to, "err", err)
	t.job.node.warnOfUnreachable(ctx, to, address, err)
}

// direct returns the route's direct connection, or nil if it has none or has lost it.
func (w *way) direct() comm.Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.conn != nil && !w.conn.Connected() {
		w.closeLocked(true)
	}
	return w.conn
}

func (w *way) leave(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.users--; w.users == 0 && w.conn != nil {
		// Flush the unsubscription before the next request, or the server would reply on this closed connection.
		w.closeLocked(errors.Join(w.sub.Unsubscribe(), w.conn.Flush(ctx)) != nil)
	}
}

func (w *way) closeLocked(lost bool) {
	if lost {
		w.retry = time.Now().Add(dialAgain)
	}
	_ = w.conn.Close() // nothing that was sent is needed any more
	w.conn, w.sub = nil, nil
}
