package direct_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
)

// node is a parameter server with one shard, reached through a broker and, while
// it has an endpoint, directly.
type node struct {
	gate   *direct.ServerConn
	inside *comm.Memory
	e      *direct.Endpoint
	addr   string
	pushes chan bool // whether a push came directly
}

func newNode(t *testing.T, broker *comm.Memory) *node {
	n := &node{inside: comm.NewMemory(), pushes: make(chan bool, 100)}
	far := broker.Connect("node")
	n.gate = direct.NewServerConn(far, n.inside)
	t.Cleanup(func() { n.gate.Close() })
	near := n.inside.Connect("watcher")
	t.Cleanup(func() { near.Close() })
	for conn, directly := range map[comm.Conn]bool{near: true, far: false} {
		if _, err := conn.Subscribe(comm.ShardAll("j", 0), func(_ string, m *wire.Message) {
			defer m.Release()
			if m.Kind == wire.AskAddress {
				h := wire.Header{Kind: wire.Address, Job: "j", Text: n.addr}
				if err := n.gate.Publish(comm.WorkerSubject("j", m.Worker), &h, []byte(n.e.Admit("j", m.Worker))); err != nil {
					t.Error(err)
				}
				return
			}
			n.pushes <- directly
		}); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

// serve gives the node an endpoint until stop is called.
func (n *node) serve(t *testing.T) (stop func()) {
	e, err := direct.Listen("127.0.0.1:0", n.inside, direct.EndpointOptions{Allow: comm.WorkerMay, Credentials: direct.Credentials{Token: "unknown to workers"}})
	if err != nil {
		t.Fatal(err)
	}
	n.e, n.addr = e, e.Address("")
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- e.Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	}
}

// A worker's pushes go through the broker until the node is found, then
// directly, and through the broker again when the connection breaks. None is
// lost but what is under way. Parameters take the same way back.
func TestRouter(t *testing.T) {
	broker := comm.NewMemory()
	n := newNode(t, broker)
	stop := n.serve(t)
	r := direct.NewRouter(broker.Connect("worker"), direct.Client{Name: "w"}, slog.New(slog.DiscardHandler))
	defer r.Close()
	params := make(chan struct{}, 100)
	if _, err := r.Subscribe(comm.ParamsSubject("j"), func(_ string, m *wire.Message) { m.Release(); params <- struct{}{} }); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Subscribe(comm.WorkerSubject("j", "w"), func(_ string, m *wire.Message) { m.Release() }); err != nil {
		t.Fatal(err)
	}
	// until pushes as a worker does who hears nothing, again and again.
	until := func(directly bool) {
		t.Helper()
		again := time.NewTicker(5 * time.Millisecond)
		defer again.Stop()
		for patience := time.After(2 * time.Minute); ; {
			if err := r.Publish(comm.ShardSubject("j", 0, "w"), &wire.Header{Kind: wire.Push, Job: "j", Worker: "w"}, make([]byte, 100_000)); err != nil {
				t.Fatal(err)
			}
			select {
			case way := <-n.pushes:
				if way == directly {
					return
				}
			case <-again.C:
			case <-patience:
				t.Fatalf("no push arrives with directly = %v", directly)
			}
		}
	}
	until(true)
	tail := make([]byte, 100_000)
	if err := n.gate.Share(comm.ParamsSubject("j"), &wire.Header{Kind: wire.Params, Job: "j"}, tail, 1); err != nil {
		t.Fatal(err)
	}
	<-params
	if len(params) > 0 {
		t.Error("parameters came twice")
	}
	stop()
	until(false)
	if err := n.gate.Share(comm.ParamsSubject("j"), &wire.Header{Kind: wire.Params, Job: "j"}, tail, 1); err != nil {
		t.Fatal(err)
	}
	<-params
}

// A follower reads again and again, each time under a new name, and each time directly.
func TestOneReaderAfterAnother(t *testing.T) {
	broker := comm.NewMemory()
	n := newNode(t, broker)
	defer n.serve(t)()
	r := direct.NewRouter(broker.Connect("follower"), direct.Client{Name: "f"}, slog.New(slog.DiscardHandler))
	defer r.Close()
	for _, name := range []string{"first", "second", "third"} {
		sub, err := r.Subscribe(comm.WorkerSubject("j", name), func(_ string, m *wire.Message) { m.Release() })
		if err == nil {
			err = r.Publish(comm.ShardSubject("j", 0, name), &wire.Header{Kind: wire.Pull, Job: "j", Worker: name}, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		if !<-n.pushes {
			t.Errorf("the %s reader asks through the broker", name)
		}
		if err := sub.Unsubscribe(); err != nil {
			t.Fatal(err)
		}
	}
}

// A subscription made while a direct connection begins is known at the endpoint as well.
func TestSubscribeWhileConnecting(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	broker := comm.NewMemory()
	r := direct.NewRouter(broker.Connect("worker"), direct.Client{Name: "w"}, slog.New(slog.DiscardHandler))
	defer r.Close()
	node := broker.Connect("node")
	defer node.Close()
	if _, err := node.Subscribe(comm.ShardAll("j", 0), func(_ string, m *wire.Message) {
		if m.Kind == wire.AskAddress {
			node.Publish(comm.WorkerSubject("j", m.Worker), &wire.Header{Kind: wire.Address, Job: "j", Text: l.Addr().String()}, nil)
		}
		m.Release()
	}); err != nil {
		t.Fatal(err)
	}
	subscribe := func(subject string) {
		t.Helper()
		if _, err := r.Subscribe(subject, func(_ string, m *wire.Message) { m.Release() }); err != nil {
			t.Fatal(err)
		}
	}
	subscribe(comm.WorkerSubject("j", "w"))
	if err := r.Publish(comm.ShardSubject("j", 0, "w"), &wire.Header{Kind: wire.Where, Job: "j", Worker: "w"}, nil); err != nil {
		t.Fatal(err)
	}
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if err := nc.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewScanner(nc)
	until := func(prefix string) {
		t.Helper()
		for in.Scan() {
			if strings.HasPrefix(in.Text(), prefix) {
				return
			}
		}
		t.Fatalf("the endpoint never hears %q: %v", prefix, in.Err())
	}
	fmt.Fprint(nc, "INFO {}\r\n")
	until("PING")
	fmt.Fprint(nc, "PONG\r\n")
	until("SUB " + comm.WorkerSubject("j", "w"))
	until("PING") // the subscriptions that there were are on their way
	subscribe(comm.ParamsSubject("j"))
	fmt.Fprint(nc, "PONG\r\n")
	until("SUB " + comm.ParamsSubject("j"))
}
