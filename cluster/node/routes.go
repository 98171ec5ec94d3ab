package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"tributary/comm"
)

// dialAgain is how long checkpoint transfers use the broker after a direct connection to a server has failed.
const dialAgain = time.Minute

// way is the route for checkpoint transfers from one server. It uses a direct connection while files are being fetched,
// which avoids the broker and several copies in memory, and otherwise falls back to the broker.
type way struct {
	mu    sync.Mutex
	users int       // transfers in progress; guarded by mu, as are all fields below
	conn  comm.Conn // nil if there is no direct connection
	sub   comm.Subscription
	retry time.Time // the earliest time for another attempt to connect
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
	w.users++
	return w
}

// connect tries to give the route w a direct connection to the server at address. If that fails, transfers continue
// through the broker.
func (t *transfers) connect(ctx context.Context, w *way, to, address string) {
	o := &t.job.node.opts
	w.mu.Lock()
	defer w.mu.Unlock()
	if o.Dial == nil || address == "" || w.conn != nil || time.Now().Before(w.retry) {
		return
	}
	conn, err := o.Dial(ctx, address)
	if err == nil {
		if w.sub, err = conn.Subscribe(comm.FilesSubject(t.job.rec.Name, o.Name, to), t.handle); err == nil {
			w.conn = conn
			return
		}
		conn.Close() // the connection is already lost
	}
	w.retry = time.Now().Add(dialAgain)
	t.job.log.Debug("no direct connection: the broker carries copies", "server", to, "err", err)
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
