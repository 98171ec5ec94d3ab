package node

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// dialAgain is how long checkpoint transfers use the broker after a direct connection to a server has failed.
const dialAgain = time.Minute

// addressAttempts is how often a server asks for the token of an endpoint that it knows to exist. If a busy broker
// delays the answer, the copies would otherwise add to that broker's load.
const addressAttempts = 4

// renewTokenEvery is how often a server renews its access token at another server's endpoint, where it lasts 15 seconds.
const renewTokenEvery = 5 * time.Second

// way is the route for checkpoint transfers from one server. It uses a direct connection while files are being fetched,
// which avoids the broker and several copies in memory, and otherwise falls back to the broker.
type way struct {
	lastPiece atomic.Pointer[pieceTimes] // of the transfers in progress; nil before their first piece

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
		w.lastPiece.Store(nil)
	}
	return w
}

// pieceTimes says when a piece was first requested, and when it arrived.
type pieceTimes struct{ asked, arrived time.Time }

// noteAnswer records that a piece has arrived which was requested at the given time.
func (w *way) noteAnswer(asked time.Time) { w.lastPiece.Store(&pieceTimes{asked, time.Now()}) }

// await returns the answer to a request that was just sent, or nil if that seems lost or ctx ends. It leaves time for
// the pieces that are ahead on the link, because repeated requests would keep a slow link busy with duplicates.
func (w *way) await(ctx context.Context, answer <-chan *wire.Message, shortest time.Duration, isReliable func() bool) *wire.Message {
	sent := time.Now()
	for since := sent; ; {
		select {
		case m := <-answer:
			return m
		case <-ctx.Done():
			return nil
		case <-time.After(shortest):
		}
		patience := shortest
		if isReliable() {
			patience = directPatience
		}
		if last := w.lastPiece.Load(); last != nil {
			patience = max(patience, min(2*piecesAtOnce*last.arrived.Sub(last.asked), maxPiecePatience))
			if !last.asked.After(sent) && last.arrived.After(since) {
				since = last.arrived
			}
		}
		if time.Since(since) >= patience {
			return nil
		}
	}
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
		for range addressAttempts { // Earlier versions do not answer, and accept shared credentials.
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

// warnOfUnreachable logs that connecting to another server's endpoint has failed with err, once for each server and
// address. An attempt that ended with its context says nothing about that server.
func (n *Node) warnOfUnreachable(ctx context.Context, server, address string, err error) {
	if ctx.Err() != nil {
		return
	}
	hostPort, _, _ := strings.Cut(address, " ")
	if _, warned := n.unreachable.LoadOrStore(server+" "+hostPort, true); warned {
		return
	}
	n.opts.Logger.Warn("this server cannot connect to another server, so the broker carries checkpoint copies and replication "+
		"from there, which is slower; open that port, or give that server an address that the other servers reach "+
		"(--host of tributary run, --direct-at of tributary serve)", "server", server, "address", hostPort, "err", err)
}

// askAddress sends request to the server named to, and returns that server's endpoint and an access token for it.
func (t *transfers) askAddress(ctx context.Context, to string, request wire.Header) (address, token string, answered bool) {
	answer, done := t.expect(request.Seq)
	defer done()
	t.send(t.job.node.opts.Control, to, request, nil)
	select {
	case m := <-answer:
		defer m.Release()
		return m.Text, string(m.Tail), true
	case <-time.After(2 * t.patience):
	case <-ctx.Done():
	}
	return "", "", false
}

// dialWith connects to another server's endpoint, with the access token if this server uses tokens.
func (t *transfers) dialWith(ctx context.Context, address, token string) (comm.Conn, error) {
	o := &t.job.node.opts
	if o.DialWithToken == nil {
		return o.Dial(ctx, address)
	}
	return o.DialWithToken(ctx, address, t.job.rec.Name, token)
}

// renewToken repeats the request for the access token through the broker for as long as w uses conn. A server whose
// credentials are revoked cannot do so, and loses the connection.
func (t *transfers) renewToken(w *way, conn comm.Conn, to string, request wire.Header) {
	time.AfterFunc(renewTokenEvery, func() {
		if w.direct() == conn {
			t.send(t.job.node.opts.Control, to, request, nil)
			t.renewToken(w, conn, to, request)
		}
	})
}

// admit replies to another server's request with this server's direct address and an access token. Both messages
// travel only through the broker; see [direct.ServerConn].
func (t *transfers) admit(request *wire.Header) {
	o := &t.job.node.opts
	var token []byte
	if o.Grant != nil {
		token = []byte(t.job.grant(direct.AccessRequest{Name: request.Worker, Server: true, Session: request.Seq}))
	}
	t.send(o.Data, request.Worker, wire.Header{Kind: wire.Address, Seq: request.Seq, Text: o.Direct}, token)
}

// grant returns an access token for this job. Even on a trusted network, TLS protects the updates of registered clients,
// and the key that a private job's shard sends to its backup.
func (r *jobRun) grant(request direct.AccessRequest) string {
	request.Job = r.rec.Name
	request.Plain = !r.pipe.HasRegisteredClients() && r.pipe.Privacy == nil
	return r.node.opts.Grant(request)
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
