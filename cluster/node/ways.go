package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"tributary/comm"
)

// dialAgain is how long pieces come through the broker from a server that could not be reached.
const dialAgain = time.Minute

// way is how requests for pieces get to one server: over a connection to its endpoint while files
// are fetched from there, which spares the broker and several copies in memory; else through the broker.
type way struct {
	mu    sync.Mutex
	users int       // files under way; guarded by mu, as all below
	conn  comm.Conn // nil: none
	sub   comm.Subscription
	retry time.Time // no attempt to connect before
}

// enter returns the way to a server, for one file until leave.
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

// connect gives the way a connection to the endpoint that the server has named, if it can.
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
		conn.Close() // it is lost already
	}
	w.retry = time.Now().Add(dialAgain)
	t.job.log.Debug("no direct connection: the broker carries copies", "server", to, "err", err)
}

// direct returns the connection, or nil.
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
		// The server must know before the next request, or it answers here.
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
