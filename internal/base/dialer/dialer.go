// Package dialer opens the TCP connections of launchers, brokers' clients and direct connections, also when name servers
// are slow or down. A process remembers each name's addresses. Every use of a name refreshes them in the background, and
// continues with the remembered ones if the answer is late.
package dialer

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// stagger is how long an address may stay silent before the name's next address is tried too.
const stagger = 300 * time.Millisecond

// network resolves names and opens sockets. Tests simulate it.
type network struct {
	names
	connect func(ctx context.Context, network, address string) (net.Conn, error)
}

var system = network{
	names: names{resolve: func(host string) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(context.Background(), "ip", host)
	}},
	connect: new(net.Dialer).DialContext,
}

// Lookup returns the addresses of a host. If ctx ends first, the lookup continues for the benefit of the next call.
func Lookup(ctx context.Context, host string) ([]netip.Addr, error) { return system.lookUp(ctx, host) }

// Dialer opens TCP connections.
type Dialer struct {
	// Timeout limits the attempt on each address, and does not include the lookup. Zero means no limit.
	Timeout time.Duration
	// Choose, if set, gets a name's addresses as IP:PORT. It returns those to try in their order, or an error if none.
	Choose func(addresses []string) ([]string, error)

	network *network // nil means the system's
}

// Dial connects to HOST:PORT. Like the errors of [net.Dial], its errors have the type [*net.OpError].
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	d.network = cmp.Or(d.network, &system)
	host, port, _ := net.SplitHostPort(address) // Connecting reports a malformed address.
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return d.connect(ctx, address)
	}
	l := d.network.refresh(host)
	ips, err := l.await(ctx)
	if err != nil {
		return nil, dialError(err)
	}
	conn, err := d.connectUnlessMoved(ctx, l, ips, port)
	if err != nil && hasMoved(l, ips) {
		return d.connectToAny(ctx, l.answer.addresses, port)
	}
	return conn, err
}

func dialError(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }

// hasMoved reports whether l has found an address that is not among ips.
func hasMoved(l *lookup, ips []netip.Addr) bool {
	return l.ended() && slices.ContainsFunc(l.answer.addresses, func(ip netip.Addr) bool { return !slices.Contains(ips, ip) })
}

// connectUnlessMoved is like connectToAny, but gives up as soon as l finds a new address.
func (d Dialer) connectUnlessMoved(ctx context.Context, l *lookup, ips []netip.Addr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-l.done:
			if hasMoved(l, ips) {
				cancel()
			}
		case <-ctx.Done():
		}
	}()
	return d.connectToAny(ctx, ips, port)
}

// connectToAny connects to a port at one of the addresses that d.Choose allows.
func (d Dialer) connectToAny(ctx context.Context, ips []netip.Addr, port string) (_ net.Conn, err error) {
	var addresses []string
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip.String(), port))
	}
	if d.Choose != nil {
		if addresses, err = d.Choose(addresses); err != nil {
			return nil, dialError(err)
		}
	}
	return d.race(ctx, addresses)
}

// attempt is the result of connecting to one address.
type attempt struct {
	conn net.Conn
	err  error
}

// race tries the addresses in order, and returns the first connection, or else the last error.
func (d Dialer) race(ctx context.Context, addresses []string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan attempt)
	best := attempt{err: dialError(net.InvalidAddrError("the name has no address"))}
	for running := 0; running > 0 || len(addresses) > 0; {
		var next <-chan time.Time
		if len(addresses) > 0 {
			go func(address string) {
				conn, err := d.connect(ctx, address)
				results <- attempt{conn, err}
			}(addresses[0])
			running++
			addresses = addresses[1:]
			next = time.After(stagger)
		}
		select {
		case <-next:
		case result := <-results:
			running--
			if best.err != nil {
				best = result
			} else if result.err == nil {
				result.conn.Close() // Nothing was sent.
			}
		}
		if best.err == nil {
			addresses = nil
			cancel()
		}
	}
	return best.conn, best.err
}

func (d Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	if d.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Timeout)
		defer cancel()
	}
	return d.network.connect(ctx, "tcp", address)
}
