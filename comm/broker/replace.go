package broker

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/internal/base/dialer"
)

const (
	// handshakeWait limits how long a new broker waits for its routes to the running brokers of its cluster.
	handshakeWait = 5 * time.Second
	// routeWait limits how long it then waits for their answer.
	routeWait = time.Second
	// electionWait limits how long it waits for brokers that hold a store to elect a leader, or to miss a dead follower.
	electionWait = 30 * time.Second
)

// errNoLeader matches the error of a broker that gets no answer from a leader of the store.
var errNoLeader = errors.New("cannot tell whether its replica of the store is current")

// errAbsentReplica matches the error of a broker that stands in for an absent one under another name.
var errAbsentReplica = errors.New("holds no replica of the store")

// errUnreachedReplica matches the error of a broker without a replica that has no route to a current one. If nothing is
// written, NATS reports the replica of a dead broker as current for 10 s.
var errUnreachedReplica = errors.New("holds no replica of the store, and has no route to a broker that does")

// checkNewName returns an error if a broker with an empty store would replace an absent broker under another name.
// NATS remembers each name as a voter for ever, so three brokers would then survive no failure. The check therefore
// joins the cluster without JetStream, which makes it no voter. It passes if the other brokers do not answer.
func (b *Broker) checkNewName() error {
	o := b.opts
	if !b.unused || o.Cluster.Name == "" || o.Cluster.FixedNames {
		return nil
	}
	running := min(countListening(o.Cluster.Routes), o.Cluster.Size-1)
	if running == 0 {
		return nil
	}
	o.Logger = slog.New(slog.DiscardHandler) // The real start logs the warnings.
	settings, err := o.settings()
	if err != nil {
		return err
	}
	settings.JetStream = false
	srv, err := o.newServer(settings)
	if err != nil {
		return err
	}
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	guest := &Broker{opts: o, srv: srv}
	if !srv.ReadyForConnections(handshakeWait) {
		return nil // the real start reports the cause
	}
	if guest.own, err = guest.Connect(); err != nil {
		return nil
	}
	defer guest.own.Close()
	tick := time.NewTicker(routeWait / 20)
	defer tick.Stop()
	for began := time.Now(); srv.NumRemotes() < running && time.Since(began) < handshakeWait; {
		<-tick.C
	}
	for began := time.Now(); ; <-tick.C {
		err := guest.lacksReplica()
		if errors.Is(err, errAbsentReplica) {
			return err
		}
		// The others notice a dead follower late, and after a dead leader they can only answer after an election.
		wait := routeWait
		if errors.Is(err, errUnreachedReplica) || errors.Is(err, errNoLeader) && storeHolders(srv) > o.Cluster.Size/2 {
			wait = electionWait
		}
		if err == nil || time.Since(began) > wait {
			return nil
		}
	}
}

// storeHolders returns the number of other brokers that hold a replica of a stream. Each such replica subscribes to
// the votes of the stream's Raft group, whether or not that group has a leader.
func storeHolders(srv *server.Server) int {
	routes, err := srv.Routez(&server.RoutezOptions{Subscriptions: true})
	if err != nil {
		return 0
	}
	holders := map[string]bool{}
	for _, r := range routes.Routes {
		if slices.ContainsFunc(r.Subs, func(subject string) bool { return strings.HasPrefix(subject, "$NRG.V.S-") }) {
			holders[r.RemoteID] = true
		}
	}
	return len(holders)
}

// countListening returns the number of routes at whose address something accepts connections.
func countListening(routes []string) int {
	var count atomic.Int64
	var dials sync.WaitGroup
	for _, route := range routes {
		dials.Go(func() {
			if c, err := (dialer.Dialer{Timeout: routeWait}).Dial(context.Background(), route); err == nil {
				c.Close()
				count.Add(1)
			}
		})
	}
	dials.Wait()
	return int(count.Load())
}
