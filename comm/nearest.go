package comm

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"net"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/dialer"
)

// Leaving a silent broker takes seconds, in which a job waits for the client. So a client prefers the broker on its own
// machine, which fails only together with it. The clients of any other machine all prefer the same broker, so that the
// loss of a broker interrupts few machines.

// lookupTimeout limits the wait for the addresses of the brokers' names. A name that takes longer counts as remote.
const lookupTimeout = 500 * time.Millisecond

// machine is the computer on which a client runs.
type machine struct {
	name      string
	addresses []netip.Addr
	lookup    func(ctx context.Context, host string) ([]netip.Addr, error)
}

// thisMachine describes the computer of this process. What the system does not tell stays empty.
func thisMachine() machine {
	m := machine{lookup: dialer.Lookup}
	m.name, _ = os.Hostname()
	addresses, _ := net.InterfaceAddrs()
	for _, a := range addresses {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			m.addresses = append(m.addresses, prefix.Addr())
		}
	}
	return m
}

// order returns the URLs or addresses of brokers in the order in which the machine's clients try them. Its own brokers
// come first, as they were given. The order of the others depends only on the machine's name and theirs.
func (m machine) order(ctx context.Context, brokers []string) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ranks := make([]uint64, len(brokers))
	var lookups sync.WaitGroup
	for i, broker := range brokers {
		lookups.Go(func() { ranks[i] = m.rank(ctx, broker) })
	}
	lookups.Wait()
	rank := func(broker string) uint64 { return ranks[slices.Index(brokers, broker)] }
	return slices.SortedStableFunc(slices.Values(brokers), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
}

// rank returns 0 for a broker on this machine, and otherwise a hash of the machine's name and the broker's address.
func (m machine) rank(ctx context.Context, broker string) uint64 {
	if broker = strings.TrimSpace(broker); !strings.Contains(broker, "://") {
		broker = "nats://" + broker
	}
	u, err := url.Parse(broker)
	if err != nil {
		u = &url.URL{} // Connecting reports the error.
	}
	if m.has(ctx, u.Hostname()) {
		return 0
	}
	sum := sha256.Sum256([]byte(m.name + " " + u.Host))
	return max(1, binary.BigEndian.Uint64(sum[:]))
}

// has reports whether host is a name or an address of the machine.
func (m machine) has(ctx context.Context, host string) bool {
	addresses, _ := m.lookup(ctx, host) // A proxy may know a name that does not resolve here.
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		return a.IsLoopback() || slices.Contains(m.addresses, a.Unmap())
	})
}

// UplinkOf returns the broker to which c is connected, or was connected last. It returns the zero value unless c was
// made by [DialNATS] and its broker is part of a cluster. It never blocks.
func UplinkOf(c Conn) wire.Uplink {
	if n, ok := c.(*natsConn); ok {
		if u := n.uplink.Load(); u != nil {
			return *u
		}
	}
	return wire.Uplink{}
}

// noteUplink records the broker to which the connection has just been made.
func (c *natsConn) noteUplink() {
	var u wire.Uplink
	if c.nc.ConnectedClusterName() != "" {
		u.Broker = c.nc.ConnectedServerName()
		u.Remote = isRemote(c.nc.LocalAddr(), c.nc.ConnectedAddr())
	}
	c.uplink.Store(&u)
}

// isRemote reports whether a connection between the two addresses leaves the machine. One within a process has none.
func isRemote(local, peer string) bool {
	from, errFrom := netip.ParseAddrPort(local)
	to, errTo := netip.ParseAddrPort(peer)
	return errFrom == nil && errTo == nil && !to.Addr().IsLoopback() && to.Addr() != from.Addr()
}
