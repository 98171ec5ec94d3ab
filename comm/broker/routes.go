package broker

import (
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// routePingEvery is how often a broker pings each connection to a peer, and looks for progress on it.
	routePingEvery = 500 * time.Millisecond
	// A peer stops counting after routeSilence without progress, so that clients have moved to another broker before
	// servers are replaced (timeouts.replace, 10 s).
	routeSilence = 3 * time.Second
	// routeTimeout is how long NATS lets a ping or a write on a route take. Both wait behind all queued tensors. It has
	// a limit because a route is dialled again only when it has ended.
	routeTimeout = 90 * time.Second
)

// routeProgress changes whenever a connection to a peer receives a whole message or a pong. A message can take long
// on a slow link, but a peer has several connections, and those without tensors still answer pings.
type routeProgress struct {
	bytes     int64
	roundTrip string // NATS measures it anew with each pong, in microseconds or finer.
}

// routeState is what a [routeWatch] knows about one connection.
type routeState struct {
	progress routeProgress
	// quiet is the time without progress. It is counted in looks, so that a pause of this process does not count against
	// the peer.
	quiet time.Duration
}

// routeWatch tells busy routes from dead ones. Its methods may be called concurrently.
type routeWatch struct {
	mu     sync.Mutex
	routes map[uint64]routeState // by the connection's ID
}

// look records the progress of the routes. It must be called every routePingEvery.
func (w *routeWatch) look(routes []*server.RouteInfo) {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make(map[uint64]routeState, len(routes))
	for _, route := range routes {
		state := routeState{progress: routeProgress{route.InBytes, route.RTT}}
		if before, known := w.routes[route.Rid]; known && before.progress == state.progress {
			state.quiet = before.quiet + routePingEvery
		}
		states[route.Rid] = state
	}
	w.routes = states
}

// livePeers returns the names of the brokers to which one of the routes is new or makes progress.
func (w *routeWatch) livePeers(routes []*server.RouteInfo) (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, route := range routes {
		if w.routes[route.Rid].quiet < routeSilence && !slices.Contains(names, route.RemoteName) {
			names = append(names, route.RemoteName)
		}
	}
	return names
}

// routes returns the connections to other brokers, without those that carry only NATS's own messages.
func (b *Broker) routes() []*server.RouteInfo {
	all, err := b.srv.Routez(nil)
	if err != nil {
		return nil // It never fails without options.
	}
	return slices.DeleteFunc(all.Routes, func(route *server.RouteInfo) bool { return route.Account != "" })
}

// watchRoutes follows the progress of the routes until the broker closes.
func (b *Broker) watchRoutes() {
	tick := time.NewTicker(routePingEvery)
	defer tick.Stop()
	for {
		select {
		case <-b.quit:
			return
		case <-tick.C:
			b.progress.look(b.routes())
		}
	}
}
