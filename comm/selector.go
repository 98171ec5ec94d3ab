package comm

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// reachEvery is how often a client asks its broker for its routes.
	reachEvery = time.Second
	// compareEvery is the number of equal answers between two comparisons with the other brokers. Each comparison costs
	// them a connection, and a broker may be down for days.
	compareEvery = 10
	// answerGrace is how long a comparison waits for further brokers after the first has answered. A dead one never does.
	answerGrace = 300 * time.Millisecond
)

// selector keeps a connection on the broker that reaches the most brokers. NATS forwards a message over one route at
// most, so the clients of two brokers without a route cannot talk to each other.
type selector struct {
	nc      *nats.Conn
	options nats.Options // those of nc before it had handlers
	asker   reachAsker
	dialer  *redialer
	log     *slog.Logger
	known   []string // URLs of the brokers; nats.go forgets those to which its broker has lost the route
}

// settle moves a new connection to the best broker, and waits until it has arrived.
func (s *selector) settle(ctx context.Context) {
	connected := s.nc.StatusChanged(nats.CONNECTED)
	defer s.nc.RemoveStatusListener(connected)
	if own := s.ask(ctx); own.missing() > 0 && s.improve(ctx, own) {
		select {
		case <-connected:
		case <-time.After(probeTimeout):
		case <-ctx.Done():
		}
	}
}

// run moves the connection whenever its broker lacks routes and another one has more, until ctx ends.
func (s *selector) run(ctx context.Context) {
	defer s.asker.close()
	var last Reach
	for repeats := 0; sleep(ctx, reachEvery); repeats++ {
		own := s.ask(ctx)
		if own.Broker != last.Broker || last.missing() == 0 {
			repeats = 0
		}
		// The first comparison waits for a second answer. By then all brokers have noticed the fault. A second
		// comparison follows soon, in case a broker has answered late.
		if own.missing() > 0 && (repeats%compareEvery == 1 || repeats == 3) {
			s.improve(ctx, own)
		}
		if own.missing() != last.missing() {
			repeats = 0
		}
		last = own
	}
}

// ask returns the report of the connection's broker, and updates the list of known brokers.
func (s *selector) ask(ctx context.Context) Reach {
	before := s.nc.Servers()
	own := s.asker.askOwn(ctx)
	if own.Size > 0 && own.missing() == 0 {
		s.known = nil // Any other address is out of date.
	}
	s.known = slices.Concat(s.known, before, s.nc.Servers())
	slices.Sort(s.known)
	s.known = slices.Compact(s.known)
	return own
}

// candidate is another broker's address and report.
type candidate struct {
	address string
	Reach
}

// improve leaves the broker that reported own if another one has more routes, and reports whether it did.
func (s *selector) improve(ctx context.Context, own Reach) bool {
	current := s.dialer.current.Load()
	if current == nil {
		return false
	}
	best := s.bestOther(ctx, current.address, own.Broker)
	if len(best.Peers) <= len(own.Peers) || s.dialer.current.Load() != current {
		return false
	}
	s.log.Info("the broker lacks routes; moving to one that has more", "from", own.Broker, "to", best.Broker)
	s.dialer.moveTo(best.address, current)
	return true
}

// bestOther asks all brokers except the one with the given address and name, and returns the one with the most routes.
func (s *selector) bestOther(ctx context.Context, ownAddress, ownName string) (best candidate) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addresses := slices.DeleteFunc(s.dialer.addresses(ctx, s.known), func(a string) bool { return a == ownAddress })
	answers := make(chan candidate, len(addresses))
	for _, address := range addresses {
		go func() { answers <- candidate{address, s.probe(ctx, address)} }()
	}
	var grace <-chan time.Time
	for range addresses {
		select {
		case c := <-answers:
			if c.Broker != ownName && len(c.Peers) > len(best.Peers) { // A broker may have several addresses.
				best, grace = c, time.After(answerGrace)
			}
		case <-grace:
			return best
		case <-ctx.Done():
			return best
		}
	}
	return best
}

// probe logs in to the broker at address, and returns its report.
func (s *selector) probe(ctx context.Context, address string) Reach {
	options := s.options
	options.AllowReconnect, options.NoCallbacksAfterClientClose = false, true
	options.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {}
	d := &redialer{webSocket: s.dialer.webSocket, sendsOwnToken: s.dialer.sendsOwnToken, records: s.dialer.records,
		find: func(context.Context) (string, error) { return address, ctx.Err() }}
	if options.CustomDialer = d; d.sendsOwnToken {
		options.TokenHandler = d.ownToken // The connection's token is not for this address.
	}
	nc, err := options.Connect()
	if err != nil {
		return Reach{}
	}
	defer nc.Close()
	return BrokerReach(ctx, nc)
}
