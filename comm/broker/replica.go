package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// replicaTimeout limits the requests to the store's leaders, because a health check must be answered within two
// seconds.
const replicaTimeout = 1500 * time.Millisecond

// lacksReplica returns an error unless this broker of a cluster holds a current replica of every stream that it
// should hold. The NATS server's own health check passes on a broker that holds nothing.
func (b *Broker) lacksReplica() error {
	if b.opts.Cluster.Name == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), replicaTimeout)
	defer cancel()
	js, err := jetstream.New(b.own)
	if err != nil {
		return err
	}
	names := js.StreamNames(ctx)
	var streams []string
	for name := range names.Name() {
		streams = append(streams, name)
	}
	err = names.Err()
	for _, name := range streams {
		var s jetstream.Stream
		if s, err = js.Stream(ctx, name); err != nil {
			break
		}
		if err := b.opts.checkReplica(s.CachedInfo().Cluster, b.progress.livePeers(b.routes())); err != nil {
			return err
		}
	}
	if err != nil {
		return fmt.Errorf("broker %s %w; the brokers may be electing a leader: %w", b.opts.Name, errNoLeader, err)
	}
	return nil
}

// checkReplica returns an error if this broker should hold a replica of the stream that c describes, and its replica is
// missing or outdated. It never calls one of the live brokers absent: under load, their replicas may lag for a moment.
func (o Options) checkReplica(c *jetstream.ClusterInfo, live []string) error {
	if c == nil || c.Leader == o.Name {
		return nil
	}
	if c.Leader == "" {
		return fmt.Errorf("broker %s %w: the store has no leader", o.Name, errNoLeader)
	}
	if i := slices.IndexFunc(c.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == o.Name }); i >= 0 {
		if !c.Replicas[i].Current {
			return fmt.Errorf("the replica of the store on broker %s is not current yet: wait before you stop another broker", o.Name)
		}
		return nil
	}
	if len(c.Replicas)+1 < o.Cluster.Size {
		return nil // the cluster has more brokers than replicas, and this one only carries messages
	}
	var all, absent, unreached []string
	for _, p := range c.Replicas {
		name := nameOf(p)
		all = append(all, name)
		switch {
		case slices.Contains(live, name):
		case p.Offline || !p.Current:
			absent = append(absent, name)
		default:
			unreached = append(unreached, name)
		}
	}
	switch {
	case len(absent) > 0:
		return fmt.Errorf("broker %s %w; to replace the absent broker, start this one with --name %s and an empty --dir",
			o.Name, errAbsentReplica, strings.Join(absent, " or "))
	case len(unreached) > 0:
		return fmt.Errorf("broker %s %w: %s", o.Name, errUnreachedReplica, strings.Join(unreached, " and "))
	}
	return fmt.Errorf("broker %s holds no replica of the store, which is on %s and %s; to replace one of them, start this broker with its --name and an empty --dir",
		o.Name, c.Leader, strings.Join(all, " and "))
}

// nameOf returns the name of a replica's broker. NATS stores only a hash of it, and reports a sentence with that hash
// for a broker that the leader has not met since it started.
func nameOf(p *jetstream.PeerInfo) string {
	if strings.Contains(p.Name, "(peerID: ") {
		return "ITS_NAME"
	}
	return p.Name
}
