package node

import (
	"context"
	"strings"
	"time"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// This file gets and grants access to servers' endpoints, for checkpoint copies and for replication.

// addressWait is how long a server waits for another server's address.
const addressWait = 2 * time.Second

// renewTokenEvery is how often a server renews its access token at another server's endpoint, where it lasts 15 seconds.
const renewTokenEvery = 5 * time.Second

// askAddress sends request to the server named to, and returns that server's endpoint and an access token for it.
func (t *transfers) askAddress(ctx context.Context, to string, request wire.Header) (address, token string, answered bool) {
	answer, done := t.expect(request.Seq)
	defer done()
	t.send(t.job.node.opts.Control, to, request, nil)
	select {
	case m := <-answer:
		defer m.Release()
		return m.Text, string(m.Tail), true
	case <-time.After(t.addressWait):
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
	request.Coding = r.coding()
	return r.node.opts.Grant(request)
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
