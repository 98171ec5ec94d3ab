package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"tributary/internal/test/ports"
)

func TestPeersCountByProgress(t *testing.T) {
	var routes []*server.RouteInfo
	for id, name := range []string{"busy", "slow", "slow", "dead"} {
		routes = append(routes, &server.RouteInfo{Rid: uint64(id), RemoteName: name})
	}
	var w routeWatch
	want := func(names ...string) {
		t.Helper()
		if got := w.livePeers(routes); !slices.Equal(got, names) {
			t.Fatalf("the peers are %v, want %v", got, names)
		}
	}
	for look := range 1 + routeSilence/routePingEvery {
		want("busy", "slow", "dead")
		routes[0].InBytes++              // Its pongs wait behind messages.
		routes[2].RTT = fmt.Sprint(look) // The peer's other connection is in the middle of a message.
		w.look(routes)
	}
	want("busy", "slow")
	routes[3].InBytes++
	w.look(routes)
	want("busy", "slow", "dead")
}

// A routeWatch relies on NATS to show the pongs of a connection without messages.
func TestIdleRouteShowsProgress(t *testing.T) {
	t.Parallel()
	free, routes := ports.Free(t, 2)
	var b *Broker
	for i, name := range []string{"a", "b"} {
		var err error
		if b, err = Start(Options{Name: name, Cluster: Cluster{Name: "c", Size: 2, Port: free[i], Routes: routes}}); err != nil {
			t.Fatal(err)
		}
		defer b.Close()
	}
	seen := map[uint64][]string{}
	for tick, end := time.Tick(50*time.Millisecond), time.Now().Add(time.Minute); (<-tick).Before(end); {
		for _, route := range b.routes() {
			seen[route.Rid] = slices.Compact(append(seen[route.Rid], route.RTT))
			if route.InBytes == 0 && len(seen[route.Rid]) > 3 {
				return
			}
		}
	}
	t.Errorf("the round trips do not change: %v", seen)
}
