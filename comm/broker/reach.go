package broker

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/comm"
)

// reach returns the broker's report of its routes. It remembers the peers, so that it can name them when they are lost.
func (b *Broker) reach() comm.Reach {
	r := comm.Reach{Broker: b.opts.Name, Size: b.opts.Cluster.Size}
	routes := b.routes()
	r.Peers = b.progress.livePeers(routes)
	for _, route := range routes {
		b.peers.Store(route.RemoteName, true)
	}
	for name := range b.peers.Range {
		if !slices.Contains(r.Peers, name.(string)) {
			r.Lost = append(r.Lost, name.(string))
		}
	}
	return r
}

// yieldLeadership hands the leadership of the store to a peer if one has more routes than this broker. Otherwise the
// broker that cannot hear the leader would keep starting elections, each of which delays decisions for seconds.
func (b *Broker) yieldLeadership() {
	own := b.reach()
	better := func(peer string) bool {
		return len(comm.AskReach(context.Background(), b.own, peer).Peers) > len(own.Peers)
	}
	if len(own.Peers)+1 >= own.Size || !slices.ContainsFunc(own.Peers, better) {
		return
	}
	info, err := b.srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true})
	if err != nil {
		return // cannotStore reports a store that is closed.
	}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			_ = b.srv.JetStreamStepdownStream(account.Id, stream.Name) // It does nothing unless this broker leads.
		}
	}
}

// answerReach subscribes to the requests for this broker's routes, if it belongs to a cluster.
func (b *Broker) answerReach(nc *nats.Conn) error {
	if b.opts.Cluster.Name == "" {
		return nil
	}
	_, err := nc.Subscribe(comm.ReachPrefix+b.opts.Name, func(m *nats.Msg) {
		if strings.HasPrefix(m.Reply, comm.ReachReplyPrefix) {
			report, _ := json.Marshal(b.reach()) // No field can fail to encode.
			m.Respond(report)                    // The client may be gone.
		}
	})
	return err
}
