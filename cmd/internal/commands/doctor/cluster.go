package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/comm"
	"tributary/comm/credentials"
	"tributary/comm/direct"
	"tributary/internal/server/cluster"
)

const (
	// storeStream is the JetStream stream of the coordination store.
	storeStream = "KV_tributary"
	// leastAPILevel is the JetStream API level of NATS 2.12, which has the atomic batches that the store needs.
	leastAPILevel = 2
	// maxClockOffset is the largest difference between two clocks that is not reported.
	maxClockOffset = 5 * time.Second
)

const noServer = "no parameter server is alive; start one with: tributary serve %s"

// checkStore checks JetStream, and reports whether the coordination store can be read. It does not create the store.
func (c *checker) checkStore(ctx context.Context, r *report, conn comm.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	nc := comm.Raw(conn)
	account, stream, err := readJetStream(ctx, nc)
	// A broker that has no route to the leader also answers, with an error, and its answer may come first.
	for errors.Is(err, errNoLeader) && admin.Sleep(ctx, 50*time.Millisecond) {
		account, stream, err = readJetStream(ctx, nc)
	}
	switch {
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		r.add(failure, "jetstream", "", "the broker has no JetStream for this account; enable it (nats-server -js), or use tributary broker")
	case account != nil && account.API.Level < leastAPILevel:
		r.add(failure, "jetstream", "", "NATS %s is too old for the store; upgrade it to %s", nc.ConnectedServerVersion(), safeBrokers)
	case errors.Is(err, jetstream.ErrStreamNotFound):
		if checkRoomForStore(r, account, nc.ConnectedClusterName() != "") {
			r.add(passed, "jetstream", "", "JetStream is enabled, and the first server will create the store")
			r.add(warning, "servers", "", noServer, c.At())
		}
	case err != nil:
		r.add(failure, "jetstream", "", "the store does not answer (%v); start a majority of the brokers, or try again after their election", err)
	default:
		checkReady(ctx, r, nc)
		checkUsage(r, account, stream.CachedInfo())
		return checkReplicas(r, stream.CachedInfo())
	}
	return false
}

// errNoLeader matches the answer of a broker that knows no leader of its cluster.
var errNoLeader = &jetstream.APIError{ErrorCode: 10008}

func readJetStream(ctx context.Context, nc *nats.Conn) (*jetstream.AccountInfo, jetstream.Stream, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, nil, err
	}
	account, err := js.AccountInfo(ctx)
	if err != nil {
		return nil, nil, err
	}
	stream, err := js.Stream(ctx, storeStream)
	return account, stream, err
}

// checkReady reports a broker that says that it is not ready. A plain NATS server does not answer this request.
func checkReady(ctx context.Context, r *report, nc *nats.Conn) {
	m, err := nc.RequestWithContext(ctx, comm.BrokerReady, nil)
	switch {
	case err != nil || len(m.Data) == 0:
	case strings.Contains(string(m.Data), "leader") && comm.MissingRoutes(ctx, nc) != "":
		r.add(warning, "jetstream", "", "%s; restore the missing route", m.Data)
	default:
		r.add(failure, "jetstream", "", "%s; read that broker's log, and check its disk", m.Data)
	}
}

// checkReplicas adds findings about the store's replicas to r, and reports whether the store has a leader.
func checkReplicas(r *report, info *jetstream.StreamInfo) bool {
	current := 1
	if info.Config.Replicas > 1 && info.Cluster != nil {
		if info.Cluster.Leader == "" {
			r.add(failure, "jetstream", "", "the store has no leader; start a majority of the brokers, or try again after their election")
			return false
		}
		for _, peer := range info.Cluster.Replicas {
			if peer.Current && !peer.Offline {
				current++
			} else {
				r.add(warning, "jetstream", peer.Name, "its replica is offline or behind; start it, and stop no other broker until tributary health passes there")
			}
		}
	}
	r.add(passed, "jetstream", "", "the store answers; current replicas: %d of %d", current, max(1, info.Config.Replicas))
	return true
}

// checkServers checks all live servers concurrently. members lists the gossip members, or is nil if they are unknown.
func (c *checker) checkServers(ctx context.Context, r *report, conn comm.Conn, members []gossip.Node) {
	nc := comm.Raw(conn)
	servers, err := c.readStore(ctx, r, nc)
	if err != nil {
		r.add(failure, "servers", "", "%v; read the brokers' logs", err)
		return
	}
	if len(servers) == 0 {
		r.add(warning, "servers", "", noServer, c.At())
	}
	reports := make([]report, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		checkVersion(&reports[i], s)
		if s.Unfit != "" {
			reports[i].add(failure, "servers", s.Name, "it is unfit, because %s; check its volume and the MTU of its network", s.Unfit)
		}
		if members != nil && !slices.ContainsFunc(members, func(n gossip.Node) bool { return n.Name == s.Name && n.State == gossip.Alive }) {
			reports[i].add(warning, "gossip", s.Name, "this server is not a live member; start it with --gossip and --join, and open that port for TCP and UDP")
		}
		wg.Go(func() { c.checkServer(ctx, &reports[i], nc, s.Name) })
	}
	wg.Wait()
	*r = append(*r, slices.Concat(reports...)...)
}

// readStore returns the live servers. It also warns if a restored store may have forgotten credential revocations.
func (c *checker) readStore(ctx context.Context, r *report, nc *nats.Conn) ([]admin.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	store, err := authority.OpenJetStream(ctx, nc, authority.JetStreamOptions{})
	if err != nil {
		return nil, err
	}
	defer store.Close()
	if doubt, _ := admin.RevocationsInDoubt(ctx, store); doubt { // If the store fails, admin.Servers reports it below.
		r.add(warning, "revocations", "", "the store was restored: %s", admin.ResendRevocations)
	}
	return admin.Servers(ctx, store)
}

func checkVersion(r *report, s admin.Server) {
	err := cmp.Or(s.Versions.Check("server "+s.Name, "this program", false), s.Versions.Check("server "+s.Name, "this program", true))
	switch {
	case err != nil:
		r.add(failure, "version", "", "%v", err)
	case s.Release != cli.Release():
		r.add(warning, "version", s.Name, "it runs %s and this program is %s; they are compatible, but install one release everywhere",
			cmp.Or(s.Release, "an unknown release"), cli.Release())
	default:
		r.add(passed, "version", s.Name, "%s, like this program", s.Release)
	}
}

// checkServer checks one server's connections, clock and direct port.
func (c *checker) checkServer(ctx context.Context, r *report, nc *nats.Conn, name string) {
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var health cluster.Health
	sent := c.now()
	err := admin.Ask(limited, nc, name, "health", nil, &health)
	received := c.now()
	switch {
	case err != nil:
		r.add(failure, "servers", "", "%v; read its log, and restart it if it has ended", err)
		return
	case !health.OK:
		r.add(failure, "servers", name, "one of its connections to the broker is down; run tributary doctor on its machine")
	}
	// The server read its clock between sent and received, so only a time outside that interval shows an offset.
	if offset := max(health.Time.Sub(received), sent.Sub(health.Time)); offset > maxClockOffset {
		r.add(warning, "clock", name, "its clock shows %s and this machine's %s; synchronize them with NTP, because certificates and credentials have dates",
			credentials.FormatTime(health.Time), credentials.FormatTime(received))
	} else {
		r.add(passed, "clock", name, "it agrees with this machine's within %v", maxClockOffset)
	}
	checkDirect(ctx, r, name, health.Direct, isLoopback(nc.ConnectedAddr()))
}

// checkDirect checks the address at which a server accepts tensors directly, bypassing the broker. Jobs also work
// without it, so a problem is only a warning. The argument local is true if the broker runs on this machine.
func checkDirect(ctx context.Context, r *report, name, address string, local bool) {
	const fallback = "so tensors from this machine go through the broker, which is slower"
	hostPort, _, _ := strings.Cut(address, " ")
	if address == "" {
		r.add(skipped, "direct", name, "it was started with --direct off, %s", fallback)
	} else if isLoopback(hostPort) && !local {
		r.add(warning, "direct", name, "it listens only on %s, so remote workers go through the broker; start it with --direct-at 0.0.0.0:4300", hostPort)
	} else if secure, err := direct.Probe(ctx, address); err != nil {
		r.add(warning, "direct", name, "%s does not answer (%v), %s; open that port, or choose another with --direct-at", hostPort, err, fallback)
	} else if secure {
		r.add(passed, "direct", name, "%s answers with TLS and the certificate that it announced", hostPort)
	} else {
		r.add(passed, "direct", name, "%s answers", hostPort)
	}
}
