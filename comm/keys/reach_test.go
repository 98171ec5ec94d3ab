package keys_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/keys"
	"tributary/internal/test/ports"
)

// Of three brokers, one has no routes. A worker's file is enough to find that out, and to leave it.
func TestWorkerLeavesBrokerWithoutRoutes(t *testing.T) {
	t.Parallel()
	port, address := ports.Free(t, 6)
	f, _ := create(t, address[:3]...)
	site := must(f.Add(keys.Party{Name: "site"}))
	run := func(i int, name string, routes ...string) *broker.Broker {
		return start(t, broker.Options{Name: name, Port: port[i], Keys: brokerKeys(f),
			Cluster: broker.Cluster{Name: "c", Size: 3, Port: port[3+i], Routes: routes}})
	}
	dial := func(o comm.Options) *nats.Conn {
		o.Creds, o.Wait, o.Extra = site.Path, patience, []nats.Option{nats.DontRandomize()}
		conn := must(comm.DialNATS(t.Context(), o))
		t.Cleanup(func() { conn.Close() })
		return comm.Raw(conn)
	}
	inPair := func(nc *nats.Conn) bool { return strings.HasPrefix(nc.ConnectedServerName(), "pair") }

	lonely := run(0, "lonely")
	run(1, "pair1", address[4:]...)
	early := dial(comm.Options{})
	if early.Stats().Reconnects > 0 {
		t.Error("a tie has moved the client")
	}

	operator := must(lonely.Connect())
	defer operator.Close()
	inbox := must(operator.SubscribeSync("tb.*.reached.x"))
	noError(t, operator.Flush())
	noError(t, early.PublishRequest(comm.ReachPrefix+"lonely", "tb.ctl.reached.x", nil))
	noError(t, early.PublishRequest(comm.ReachPrefix+"lonely", comm.ReachReplyPrefix+"x", nil))
	if got := must(inbox.NextMsg(patience)).Subject; got != comm.ReachReplyPrefix+"x" {
		t.Errorf("a worker has made the broker publish to %s", got)
	}

	run(2, "pair2", address[4:]...)
	await(t, "the connected client moves", func() bool { return inPair(early) })
	await(t, "a new client moves before it is used", func() bool { return inPair(dial(comm.Options{})) })
	await(t, "so does one that finds its brokers by gossip", func() bool {
		var calls atomic.Int64
		find := func(context.Context) (string, error) { return address[(calls.Add(1)-1)%3], nil }
		return inPair(dial(comm.Options{Find: find}))
	})
}
