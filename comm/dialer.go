package comm

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm/credentials"
	"tributary/internal/base/dialer"
)

// redialer creates the successive sockets of one NATS connection. It closes the previous socket itself, because nats.go
// leaks sockets on which a server rejected the credentials.
type redialer struct {
	find    func(context.Context) (string, error) // if set, its result replaces the address
	prefers atomic.Bool                           // the next call of Dial chooses among all brokers that find knows
	current atomic.Pointer[socket]
	dialing atomic.Bool
	stalled atomic.Int64 // the result of [Stalled], which the watchdog updates
	// webSocket is true if the connection uses WebSocket, and therefore the proxy of the environment.
	webSocket bool
	ordered   bool // a name's addresses are tried in their order, and not at random
	// sendsOwnToken is true if the connection has no credential; see [withOwnToken]. records is [Options.Records].
	sendsOwnToken bool
	records       string

	mu          sync.Mutex
	avoided     string    // the address of a silent broker; guarded by mu
	avoidUntil  time.Time // guarded by mu
	target      string    // the address of a broker to which the connection moves; guarded by mu
	targetUntil time.Time // guarded by mu
}

// Dial closes the previous connection and opens a new one for the NATS client. If d.find is set, it supplies the
// address.
func (d *redialer) Dial(_, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	d.dialing.Store(true)
	defer d.dialing.Store(false)
	if last := d.current.Swap(nil); last != nil {
		last.Close()
	}
	if target := d.currentTarget(); target != "" {
		address = target
	} else if d.find != nil {
		var err error
		if address, err = d.find(ctx); err != nil {
			return nil, err
		}
		if d.prefers.Swap(false) {
			address = thisMachine().order(ctx, append(d.addresses(ctx, nil), address))[0]
		}
	}
	if d.avoids(address) {
		return nil, silentError(address)
	}
	s, err := d.open(address)
	if err != nil {
		return nil, err
	}
	if err := d.findOwnToken(s); err != nil {
		s.Close()
		return nil, err
	}
	d.current.Store(s)
	return s, nil
}

func silentError(address string) error {
	return fmt.Errorf("the broker at %s was silent a moment ago", address)
}

// open returns a TCP connection to address, or a tunnel to it if a proxy applies.
func (d *redialer) open(address string) (*socket, error) {
	if d.webSocket {
		if proxy, err := WebSocketProxy(address); err != nil {
			return nil, err
		} else if proxy != nil {
			return openTunnel(proxy, address)
		}
	}
	conn, err := dialer.Dialer{Timeout: dialTimeout, Choose: d.choose}.Dial(context.Background(), address)
	if err != nil {
		return nil, err
	}
	if host, _, _ := net.SplitHostPort(address); d.find == nil && net.ParseIP(host) == nil {
		address = conn.RemoteAddr().String() // A name may stand for several brokers.
	}
	return newSocket(conn, address), nil
}

// choose spreads clients over the brokers that share a name, and leaves out one that was silent.
func (d *redialer) choose(addresses []string) ([]string, error) {
	usable := slices.DeleteFunc(slices.Clone(addresses), d.avoids)
	if len(usable) == 0 {
		return nil, silentError(strings.Join(addresses, ", "))
	}
	if !d.ordered {
		rand.Shuffle(len(usable), func(i, j int) { usable[i], usable[j] = usable[j], usable[i] })
	}
	return usable, nil
}

// withOwnLookups leaves names to a redialer, because nats.go would wait for the name servers in every attempt. It must
// follow all options that set a dialer.
func withOwnLookups(o *nats.Options) error {
	if d, ours := o.CustomDialer.(*redialer); ours {
		o.SkipHostLookup = true
		d.ordered = o.NoRandomize
	}
	return nil
}

// maxBackoff is the longest pause between two connection attempts. It is below refusalGap.
const maxBackoff = 4 * time.Second

// backoff returns the pause after the given number of failed attempts of a site, which is about a tenth of the outage so
// far. The jitter keeps many sites from returning at once.
func backoff(attempts int) time.Duration {
	pause := min(float64(100*time.Millisecond)*math.Pow(1.1, float64(attempts)), float64(maxBackoff))
	return time.Duration(pause * (1 - rand.Float64()/4))
}

// backsOff reports whether the client may be one of many sites. Servers keep retrying quickly, because jobs wait for them.
func backsOff(urls string, file *credentials.File) bool {
	return file.IsWorker() || credentials.IsWebSocket(urls)
}

// leave closes s, so that nats.go reconnects, and briefly blocks new connections to the same address.
func (d *redialer) leave(s *socket) {
	d.mu.Lock()
	d.avoided, d.avoidUntil = s.address, time.Now().Add(dialTimeout)
	d.mu.Unlock()
	s.Close()
}

// moveTo closes s, so that nats.go reconnects, and briefly directs all of its attempts to address.
func (d *redialer) moveTo(address string, s *socket) {
	d.mu.Lock()
	d.target, d.targetUntil = address, time.Now().Add(dialTimeout)
	d.mu.Unlock()
	s.Close()
}

func (d *redialer) currentTarget() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().Before(d.targetUntil) {
		return d.target
	}
	return ""
}

// findTries is the number of times that Options.Find is called to find all brokers. It may return any of them.
const findTries = 24

// addresses returns the distinct addresses of the brokers with the given URLs, or of those that d.find knows.
func (d *redialer) addresses(ctx context.Context, urls []string) (all []string) {
	if d.find != nil {
		for i := 0; i < findTries && ctx.Err() == nil; i++ {
			if address, err := d.find(ctx); err == nil {
				all = append(all, address)
			}
		}
	} else {
		for _, known := range urls {
			all = append(all, resolve(ctx, known)...)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// resolve returns the addresses of a broker's URL. It keeps a name that does not resolve, because a proxy may know it.
func resolve(ctx context.Context, broker string) (addresses []string) {
	u, err := url.Parse(broker)
	if err != nil {
		return nil
	}
	hosts, err := dialer.Lookup(ctx, u.Hostname())
	if err != nil {
		return []string{u.Host}
	}
	for _, host := range hosts {
		addresses = append(addresses, net.JoinHostPort(host.String(), u.Port()))
	}
	return addresses
}

func (d *redialer) avoids(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return address == d.avoided && time.Now().Before(d.avoidUntil)
}

// connecting reports whether the dialer, which may be nil, is waiting for a broker's greeting. nats.go holds its
// connection lock meanwhile, so any call into it would block while the broker is silent.
func (d *redialer) connecting() bool {
	if d == nil {
		return false
	}
	s := d.current.Load()
	return d.dialing.Load() || s != nil && s.received.Load() == 0
}

// silent reports whether the watchdog has found the current broker to be silent. The dialer may be nil.
func (d *redialer) silent() bool {
	if d == nil {
		return false
	}
	s := d.current.Load()
	return s != nil && s.silentAt.Load() == s.received.Load()
}
