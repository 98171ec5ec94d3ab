package direct

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/test/ports"
)

// routed is the router of worker w, and a server that has all shards of job j.
type routed struct {
	*Router
	endpoint *Endpoint
	address  atomic.Value // what the server announces
	directly chan bool    // tells for each push which way it came
}

func newRouted(t *testing.T) *routed {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	broker, inside := comm.NewMemory(), comm.NewMemory()
	e, err := Listen("127.0.0.1:0", inside, EndpointOptions{})
	must(e, err)
	var running sync.WaitGroup
	running.Go(func() { e.Run(t.Context()) })
	t.Cleanup(running.Wait)
	r := &routed{endpoint: e, directly: make(chan bool, 100)}
	r.Router = NewRouter(broker.Connect("w"), Client{TCP: true}, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { r.Close() })
	r.address.Store(e.Address(""))
	for conn, directly := range map[comm.Conn]bool{broker.Connect("server"): false, inside.Connect("server"): true} {
		t.Cleanup(func() { conn.Close() })
		must(conn.Subscribe("tb.j.shard.*.w", func(_ string, m *wire.Message) {
			defer m.Release()
			if m.Kind == wire.Push {
				r.directly <- directly
				return
			}
			h := wire.Header{Kind: wire.Address, Job: "j", Shard: m.Shard, Text: r.address.Load().(string)}
			conn.Publish(comm.WorkerSubject("j", "w"), &h, nil)
		}))
	}
	must(r.Subscribe(comm.WorkerSubject("j", "w"), func(_ string, m *wire.Message) { m.Release() }))
	return r
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for tick := time.Tick(time.Millisecond); !holds(); <-tick {
		if ctx.Err() != nil {
			t.Fatal("never: " + what)
		}
	}
}

// pushesDirectly pushes to a shard until the router takes the push, and reports whether it has avoided the broker.
func (r *routed) pushesDirectly(t *testing.T, shard int) bool {
	t.Helper()
	h := wire.Header{Kind: wire.Push, Job: "j", Worker: "w", Incarnation: 1}
	eventually(t, "the push leaves", func() bool { return r.Publish(comm.ShardSubject("j", shard, "w"), &h, nil) == nil })
	return <-r.directly
}

// age makes all routes an hour older.
func (r *routed) age() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.routes {
		x.heard, x.asked, x.since = x.heard.Add(-time.Hour), x.asked.Add(-time.Hour), x.since.Add(-time.Hour)
	}
}

func TestBusyConnectionDoesNotFallBack(t *testing.T) {
	r := newRouted(t)
	r.pushesDirectly(t, 0)
	r.age()
	if !r.pushesDirectly(t, 0) {
		t.Error("a push takes the broker because the broker is slow to confirm its route")
	}
	subject := comm.ShardSubject("j", 0, "w")
	c := r.connTo(subject)
	c.link.mu.Lock()
	c.link.bytes += queueBytes
	c.link.mu.Unlock()
	if r.Publish(subject, &wire.Header{Kind: wire.Push, Job: "j", Incarnation: 1}, nil) == nil {
		t.Fatal("a full queue spills over to the broker")
	}
	c.socket.Close()
	<-c.Lost()
	if !r.pushesDirectly(t, 0) {
		t.Error("a push takes the broker although the server accepts a new connection")
	}
}

func TestExpiredTokenDoesNotFallBack(t *testing.T) {
	r := newRouted(t)
	r.pushesDirectly(t, 0)
	r.age()
	r.mu.Lock()
	n := r.nodes[r.endpoint.Address("")]
	n.access[member{"j", "w"}] = "expired"
	n.retry = time.Time{}
	n.abort()
	old := n.conn
	r.mu.Unlock()
	eventually(t, "the server refuses the token", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		if n.failed {
			t.Fatal("the worker has given up")
		}
		return !n.busy || n.conn != nil && n.conn != old // A new token may have come first.
	})
	r.ask(place{member{"j", "w"}, 0})
	if !r.pushesDirectly(t, 0) {
		t.Error("a push takes the broker")
	}
}

func TestUnreachableServer(t *testing.T) {
	r := newRouted(t)
	_, closed := ports.Free(t, 1)
	r.address.Store(closed[0] + " ID")
	if r.pushesDirectly(t, 0) {
		t.Fatal("the push has not taken the broker")
	}
	if got, want := r.Unreachable("j", "w"), []string{closed[0] + " (connection refused)"}; !slices.Equal(got, want) {
		t.Errorf("Unreachable = %q, want %q", got, want)
	}
}

func TestServerAtTheBrokersHost(t *testing.T) {
	r := newRouted(t)
	r.brokerHost, _, _ = net.SplitHostPort(r.endpoint.Addr())
	r.address.Store(strings.Replace(r.endpoint.Address(""), r.brokerHost, "127.0.0.2", 1))
	if !r.pushesDirectly(t, 0) || r.Unreachable("j", "w") != nil {
		t.Errorf("the server was not found: %q", r.Unreachable("j", "w"))
	}
}

func TestRoutesAreConfirmedByServer(t *testing.T) {
	const shards = 8
	r := newRouted(t)
	for k := range shards {
		r.pushesDirectly(t, k)
	}
	r.age()
	r.mu.Lock()
	due := r.dueLocked(time.Now())
	r.mu.Unlock()
	if len(due) != 1 {
		t.Fatalf("%d requests to one server", len(due))
	}
	r.address.Store("")
	r.ask(due[0])
	for k := range shards {
		eventually(t, "all shards leave the old address", func() bool { return r.connTo(comm.ShardSubject("j", k, "w")) == nil })
	}
}
