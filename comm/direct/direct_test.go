package direct_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/test/commtest"
)

// endpoint serves a broker until the test ends.
func endpoint(t testing.TB, broker *comm.Memory, o direct.EndpointOptions) *direct.Endpoint {
	t.Helper()
	e, err := direct.Listen("127.0.0.1:0", broker, o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return e
}

func dial(t testing.TB, e *direct.Endpoint) *direct.Conn { return dialAt(t, e.Addr()) }

// near dials as processes on one host do.
func near(t testing.TB, e *direct.Endpoint) *direct.Conn { return dialAt(t, e.Address("")) }

func dialAt(t testing.TB, addr string) *direct.Conn {
	t.Helper()
	c, err := direct.Dial(t.Context(), addr, direct.Client{Name: "test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestConn(t *testing.T) {
	t.Run("two clients", func(t *testing.T) {
		commtest.Run(t, func(t *testing.T) (comm.Conn, comm.Conn) {
			e := endpoint(t, comm.NewMemory(), direct.EndpointOptions{})
			return dial(t, e), dial(t, e)
		})
	})
	t.Run("with shared memory", func(t *testing.T) {
		commtest.Run(t, func(t *testing.T) (comm.Conn, comm.Conn) {
			e := endpoint(t, comm.NewMemory(), direct.EndpointOptions{})
			return near(t, e), near(t, e)
		})
	})
	t.Run("a client and the node", func(t *testing.T) {
		commtest.Run(t, func(t *testing.T) (comm.Conn, comm.Conn) {
			broker := comm.NewMemory()
			return dial(t, endpoint(t, broker, direct.EndpointOptions{})), broker.Connect("node")
		})
	})
	t.Run("the node and a client", func(t *testing.T) {
		commtest.Run(t, func(t *testing.T) (comm.Conn, comm.Conn) {
			broker := comm.NewMemory()
			return broker.Connect("node"), dial(t, endpoint(t, broker, direct.EndpointOptions{}))
		})
	})
}

// Any NATS client can push and pull.
func TestStockClient(t *testing.T) {
	broker := comm.NewMemory()
	e := endpoint(t, broker, direct.EndpointOptions{Credentials: direct.Credentials{Token: "secret"}})
	if _, err := nats.Connect(e.Addr(), nats.Token("wrong")); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("with another token: %v", err)
	}
	stock, err := comm.DialNATS(t.Context(), comm.Options{URL: "nats://" + e.Addr(), Extra: []nats.Option{nats.Token("secret")}})
	if err != nil {
		t.Fatal(err)
	}
	defer stock.Close()
	node := broker.Connect("node")
	defer node.Close()
	got := make(chan string, 2)
	for _, c := range []comm.Conn{stock, node} {
		if _, err := c.Subscribe("tb.j.*", func(subject string, m *wire.Message) {
			got <- fmt.Sprintf("%s %d %d", subject, m.Seq, len(m.Tail))
			m.Release()
		}); err != nil {
			t.Fatal(err)
		}
		if err := c.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for i, c := range []comm.Conn{stock, node} {
		if err := c.Publish("tb.j.x", &wire.Header{Kind: wire.Push, Job: "j", Seq: uint64(i)}, make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			select {
			case s := <-got:
				if want := fmt.Sprintf("tb.j.x %d %d", i, 1<<20); s != want {
					t.Errorf("got %s, want %s", s, want)
				}
			case <-time.After(2 * time.Minute):
				t.Fatal("nothing arrives")
			}
		}
	}
}

func TestAllow(t *testing.T) {
	broker := comm.NewMemory()
	e := endpoint(t, broker, direct.EndpointOptions{Allow: func(publish bool, subject string) error {
		if publish != strings.HasPrefix(subject, "in.") {
			return errors.New("no")
		}
		return nil
	}})
	node, c := broker.Connect("node"), dial(t, e)
	defer node.Close()
	got := make(chan string, 10)
	for _, s := range []struct {
		conn    comm.Conn
		pattern string
	}{{node, ">"}, {c, "in.a"}, {c, "out.a"}} {
		if _, err := s.conn.Subscribe(s.pattern, func(subject string, m *wire.Message) { got <- s.pattern + " has " + subject; m.Release() }); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	h := &wire.Header{Kind: wire.Push, Job: "j"}
	for _, err := range []error{c.Publish("out.a", h, nil), c.Publish("in.a", h, nil), c.Flush(t.Context()), node.Publish("out.a", h, nil), c.Flush(t.Context()), node.Close(), c.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	close(got)
	seen := map[string]bool{}
	for s := range got {
		seen[s] = true
	}
	if len(seen) != 3 || !seen["> has in.a"] || !seen["> has out.a"] || !seen["out.a has out.a"] {
		t.Errorf("delivered: %v", seen)
	}
}

func TestShared(t *testing.T) {
	e := endpoint(t, comm.NewMemory(), direct.EndpointOptions{})
	if got := near(t, e).Near(); got != (runtime.GOOS == "linux") {
		t.Errorf("between processes on one host: Shared() = %v", got)
	}
	if dial(t, e).Near() {
		t.Error("over TCP: Shared() = true")
	}
	if c, err := direct.Dial(t.Context(), e.Addr()+" another", direct.Client{}); err == nil {
		c.Close()
		t.Error("connected to another endpoint than the one named")
	}
}

func TestBeyondLoopback(t *testing.T) {
	if _, err := direct.Listen("0.0.0.0:0", comm.NewMemory(), direct.EndpointOptions{}); err == nil || !strings.Contains(err.Error(), "--token") {
		t.Errorf("without credentials: %v", err)
	}
}

// A lent tail that changes before it is sent is nobody's message: its checksum
// tells. One that stays is sent as it is, also to handlers in the process, who
// may keep it.
func TestLend(t *testing.T) {
	broker := comm.NewMemory()
	node, c := broker.Connect("node"), dial(t, endpoint(t, broker, direct.EndpointOptions{}))
	defer node.Close()
	kept := make(chan *wire.Message, 2)
	for _, conn := range []comm.Conn{node, c} {
		if _, err := conn.Subscribe("x", func(_ string, m *wire.Message) { kept <- m }); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	tail := make([]byte, 100_000)
	tail[5] = 7
	if err := comm.Share(node, "x", &wire.Header{Kind: wire.Params, Job: "j"}, tail, 1); err != nil {
		t.Fatal(err)
	}
	a, b := <-kept, <-kept
	clear(tail)
	for _, m := range []*wire.Message{a, b} {
		if len(m.Tail) != len(tail) || m.Tail[5] != 7 {
			t.Errorf("the message changed with its sender's memory")
		}
		m.Release()
	}
}

// A client that is cut off hears of it.
func TestLost(t *testing.T) {
	e, err := direct.Listen("127.0.0.1:0", comm.NewMemory(), direct.EndpointOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()
	c := dial(t, e)
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	<-c.Lost()
	if err := c.Publish("x", &wire.Header{Kind: wire.Push, Job: "j"}, nil); !errors.Is(err, comm.ErrDisconnected) {
		t.Errorf("Publish = %v", err)
	}
	if c.Connected() {
		t.Error("still connected")
	}
}

// FuzzEndpoint: whatever a stranger sends, the endpoint lives, answers others,
// and allocates no more than a small multiple of what came.
func FuzzEndpoint(f *testing.F) {
	for _, s := range []string{"PING\r\n", "SUB > 1\r\nPUB a 5\r\nhello\r\nUNSUB 1\r\n", "PUB a 8000000\r\nx", "PUB a b 0\r\n\r\n", "SUB a q 1\r\n", "PUB a -1\r\n", "MSG a 1 1\r\n\r\n", "UNSUB\r\n", "SUB > 1\r\nUNSUB 1 1\r\nPUB a 1\r\na\r\nPUB a 1\r\na\r\n"} {
		f.Add("CONNECT {}\r\n" + s)
	}
	f.Add("CONNECT {\"auth_token\":[")
	broker := comm.NewMemory()
	e := endpoint(f, broker, direct.EndpointOptions{})
	f.Fuzz(func(t *testing.T, s string) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		nc, err := net.Dial("tcp", e.Addr())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(nc, s); err == nil {
			nc.(*net.TCPConn).CloseWrite()
		}
		n, _ := io.Copy(io.Discard, bufio.NewReader(nc)) // until the endpoint hangs up
		nc.Close()
		runtime.ReadMemStats(&after)
		if got, most := after.TotalAlloc-before.TotalAlloc, uint64(1<<20)+64*uint64(int(n)+len(s)); got > most {
			t.Errorf("%d bytes allocated for %d received", got, len(s))
		}
		dial(t, e).Close()
	})
}
