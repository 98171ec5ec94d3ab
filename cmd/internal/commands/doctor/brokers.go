package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/gossip"
	"tributary/comm"
	"tributary/comm/credentials"
	"tributary/internal/base/dialer"
)

var noLog = slog.New(slog.DiscardHandler)

// checkGossip checks the gossip cluster and returns its members. It returns nil without --join or if no member answers.
func (c *checker) checkGossip(ctx context.Context, r *report) []gossip.Node {
	guest, err := c.Guest(noLog)
	if err == nil && guest == nil {
		if !c.file.IsWorker() {
			r.add(skipped, "gossip", "", "if the cluster uses gossip, add --join HOST to check it")
		}
		return nil
	}
	var members []gossip.Node
	if err == nil {
		for _, member := range c.Join {
			c.lookUp(ctx, r, member, (&url.URL{Host: member}).Hostname()) // Nodes reports an error if it matters.
		}
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		members, err = guest.Nodes(ctx)
	}
	at := strings.Join(c.Join, ",")
	if err != nil {
		r.add(failure, "gossip", at, "%v; check --join, the gossip key, and that the port of --gossip is open", err)
		return nil
	}
	alive := 0
	for _, n := range members {
		if n.State == gossip.Alive {
			alive++
		} else if n.State == gossip.Dead {
			r.add(warning, "gossip", n.Name, "this %s is dead or unreachable; restart it, or open %s for TCP and UDP", n.Role, n.Addr)
		}
	}
	if _, err := gossip.FindBroker(members); err != nil {
		r.add(failure, "gossip", at, "%v; --join needs the brokers of one cluster, started with --gossip", err)
	} else {
		r.add(passed, "gossip", at, "live members: %d", alive)
	}
	return members
}

// addresses returns the URLs of the brokers that the other commands would use with the same flags.
func (c *checker) addresses(members []gossip.Node) (urls []string) {
	if c.NATS != "" {
		return strings.Split(c.NATS, ",")
	}
	for _, n := range members {
		if n.NATS != "" && n.State == gossip.Alive {
			urls = append(urls, n.NATS)
		}
	}
	switch {
	case len(urls) > 0:
		return urls
	case c.file != nil && len(c.file.Addresses) > 0:
		return c.file.Addresses
	case len(c.Join) > 0:
		return nil
	}
	return []string{nats.DefaultURL}
}

// checkBrokers checks all brokers at the same time, and returns a connection to the one with the most routes, or nil
// if none admits this client.
func (c *checker) checkBrokers(ctx context.Context, r *report, urls []string) (best comm.Conn) {
	reports, conns := make([]report, len(urls)), make([]comm.Conn, len(urls))
	var wg sync.WaitGroup
	for i, address := range urls {
		wg.Go(func() { conns[i] = c.checkBroker(ctx, &reports[i], strings.TrimSpace(address)) })
	}
	wg.Wait()
	*r = append(*r, slices.Concat(reports...)...)
	mostPeers := -1
	for _, conn := range conns {
		if conn == nil {
			continue
		}
		if peers := len(comm.BrokerReach(ctx, comm.Raw(conn)).Peers); peers > mostPeers {
			best, mostPeers = conn, peers
		}
	}
	for _, conn := range conns {
		if conn != nil && conn != best {
			conn.Close() // The error is ignored, because no data are pending.
		}
	}
	return best
}

var defaultPorts = map[string]string{"ws": "80", "wss": "443"}

// checkBroker checks one broker's host name, port, TLS and login. It returns the connection, or nil on failure.
func (c *checker) checkBroker(ctx context.Context, r *report, address string) comm.Conn {
	if !strings.Contains(address, "://") {
		address = "nats://" + address
	}
	target := comm.Redact(address)
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || u.User == nil && strings.Contains(address, "@") {
		r.add(failure, "name", target, "this is not the address of a broker; want nats://HOST:PORT, tls://HOST:PORT or wss://HOST:PORT")
		return nil
	}
	if !c.checkRoute(ctx, r, target, u.Hostname(), cmp.Or(u.Port(), defaultPorts[u.Scheme], "4222"), credentials.IsWebSocket(address)) {
		return nil
	}
	b := c.Broker
	b.NATS, b.Wait = address, 0
	conn, err := b.Dial(ctx, "tributary doctor", noLog)
	switch {
	case errors.Is(err, comm.ErrTLS):
		r.add(failure, "tls", "", "%v", err)
		return nil
	case errors.Is(err, nats.ErrAuthorization):
		r.add(failure, "login", "", "%v", err)
		return nil
	case err != nil:
		r.add(failure, "login", target, "the port is open, but the NATS handshake failed (%v); check that a broker listens there, and read its log", err)
		return nil
	}
	nc := comm.Raw(conn)
	nc.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}) // The checks report permission errors themselves.
	c.checkTLS(r, target, nc)
	r.add(passed, "login", target, "the broker (NATS %s) admits this client", nc.ConnectedServerVersion())
	checkBrokerVersion(r, target, nc.ConnectedServerVersion())
	return conn
}

// safeBrokers names the releases of NATS without a known way around permissions.
const safeBrokers = "2.12.12 or a later 2.12, or to 2.14.3 or later"

// checkBrokerVersion warns of a NATS server whose permissions can be bypassed. Jobs still train with it.
func checkBrokerVersion(r *report, target, version string) {
	v := make([]int, 3)
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]); err != nil {
		return
	}
	fixed := []int{2, 14, 3}
	if v[0] == 2 && v[1] == 12 {
		fixed = []int{2, 12, 12}
	}
	isPreview := strings.Contains(version, "-")
	if order := slices.Compare(v, fixed); order < 0 || order == 0 && isPreview {
		r.add(warning, "version", target, "NATS %s has known ways around its permissions; upgrade it to %s", version, safeBrokers)
	}
}

// checkRoute reports whether host:port accepts connections. For WebSocket it uses the environment's proxy, if any.
func (c *checker) checkRoute(ctx context.Context, r *report, target, host, port string, webSocket bool) bool {
	proxy, err := comm.WebSocketProxy(net.JoinHostPort(host, port))
	if !webSocket || proxy == nil && err == nil {
		return c.checkPort(ctx, r, target, host, port)
	}
	var conn net.Conn
	if err == nil {
		c.lookUp(ctx, r, target, proxy.Hostname()) // Tunnel reports an error.
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		conn, err = comm.Tunnel(ctx, proxy, net.JoinHostPort(host, port))
	}
	if err != nil {
		r.add(failure, "proxy", target, "%v", err)
		return false
	}
	conn.Close() // The error is ignored, because no data are pending.
	r.add(passed, "proxy", target, "connected through %s", proxy.Host)
	return true
}

// lookUp returns the addresses of host, and reports a slow answer. Like the other commands, it waits as long as the
// system's resolver does. The checks that follow use the remembered addresses.
func (c *checker) lookUp(ctx context.Context, r *report, target, host string) (ips []string, _ error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	began := c.now()
	found, err := c.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	for _, ip := range found {
		ips = append(ips, ip.String())
	}
	r.add(passed, "name", target, "%s is %s", host, strings.Join(ips, ", "))
	if took := c.now().Sub(began); took >= dialer.SlowLookup {
		r.add(warning, "name", target, "the lookup took %.0f s, which delays the start of every process; check this machine's first name server", took.Seconds())
	}
	return ips, nil
}

// checkPort resolves host, and reports whether the port accepts connections at one of its addresses.
func (c *checker) checkPort(ctx context.Context, r *report, target, host, port string) bool {
	ips, err := c.lookUp(ctx, r, target, host)
	if err != nil {
		r.add(failure, "name", target, "%v; correct the name or this machine's DNS, or give the broker's address with --nats", err)
		return false
	}
	for _, ip := range ips {
		var conn net.Conn
		began := time.Now()
		if conn, err = (dialer.Dialer{Timeout: c.Timeout}).Dial(ctx, net.JoinHostPort(ip, port)); err == nil {
			conn.Close() // The error is ignored, because no data are pending.
			r.add(passed, "port", target, "connected in %.1f ms", 1000*time.Since(began).Seconds())
			return true
		}
	}
	advice := "start the broker, with --host 0.0.0.0 for other machines, or correct the port"
	if timeout := net.Error(nil); errors.As(err, &timeout) && timeout.Timeout() {
		advice = "the machine is down, or a firewall drops the packets: open the port, or use a broker with --websocket 443"
	}
	r.add(failure, "port", target, "%v; %s", err, advice)
	return false
}

func (c *checker) checkTLS(r *report, target string, nc *nats.Conn) {
	state, err := nc.TLSConnectionState()
	switch {
	case err != nil && isLoopback(nc.ConnectedAddr()):
		r.add(passed, "tls", target, "no TLS, and the connection stays on this machine")
		return
	case err != nil:
		r.add(warning, "tls", target, "no TLS, so the network can read the credentials and all models; create keys with tributary keys DIR --address HOST:PORT")
		return
	}
	expires := state.PeerCertificates[0].NotAfter
	if expires.Sub(c.now()) <= credentials.WarnBefore {
		r.add(warning, "tls", target, "the certificate expires at %s; renew it (tributary keys DIR --add broker --renew)", credentials.FormatTime(expires))
		return
	}
	r.add(passed, "tls", target, "%s, with a trusted certificate that is valid until %s", tls.VersionName(state.Version), credentials.FormatTime(expires))
}

func isLoopback(hostPort string) bool {
	host, _, _ := net.SplitHostPort(hostPort) // After an error host is "", which is not a loopback address.
	return net.ParseIP(host).IsLoopback()
}
