package comm_test

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/wire"
)

// valve is a proxy in front of a broker that can hold back bytes while its connections stay open.
type valve struct {
	address  string
	up, down sync.RWMutex  // locked while nothing passes in that direction
	accepted chan struct{} // one for each connection
}

func newValve(t *testing.T) *valve {
	to := startServer(t, -1).Addr().String()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	v := &valve{address: l.Addr().String(), accepted: make(chan struct{}, 1000)}
	go func() { // ends with the listener
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			v.accepted <- struct{}{}
			if far, err := net.Dial("tcp", to); err == nil {
				go pass(near, far, &v.up)
				go pass(far, near, &v.down)
			}
		}
	}()
	return v
}

func pass(from, to net.Conn, gate *sync.RWMutex) {
	defer to.Close()
	for b := make([]byte, 32<<10); ; {
		n, err := from.Read(b)
		gate.RLock()
		_, werr := to.Write(b[:n])
		gate.RUnlock()
		if err != nil || werr != nil {
			return
		}
	}
}

// dialFirst connects to the first of two brokers.
func dialFirst(t *testing.T, first, second *valve, byGossip bool) (comm.Conn, <-chan bool) {
	states := make(chan bool, 10)
	o := comm.Options{URL: first.address + "," + second.address, OnState: func(up bool) { states <- up },
		Extra: []nats.Option{nats.DontRandomize(), nats.Timeout(time.Minute)}}
	if byGossip {
		var asked atomic.Int64
		o.Find = func(context.Context) (string, error) { return []*valve{second, first}[asked.Add(1)%2].address, nil }
	}
	c := dial(t, o)
	t.Cleanup(func() { c.Close() })
	next(t, first.accepted)
	return c, states
}

func TestSilentBrokerIsLeft(t *testing.T) {
	t.Parallel()
	for name, byGossip := range map[string]bool{"listed": false, "found by gossip": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first, second := newValve(t), newValve(t)
			if second.address < first.address { // Of the brokers that gossip finds on its machine, a client prefers the lowest address.
				first, second = second, first
			}
			c, states := dialFirst(t, first, second, byGossip)
			first.down.Lock()
			defer first.down.Unlock()
			began := time.Now()
			if next(t, states) || !next(t, states) || comm.Raw(c).ConnectedAddr() != second.address {
				t.Errorf("connected to %q, want %s", comm.Raw(c).ConnectedAddr(), second.address)
			}
			t.Logf("moved after %v", time.Since(began))
		})
	}
}

// Pings wait behind an upload on a slow link, but its broker still greets new connections.
func TestSlowLinkIsKept(t *testing.T) {
	t.Parallel()
	first, second := newValve(t), newValve(t)
	c, states := dialFirst(t, first, second, false)
	first.up.Lock()
	defer first.up.Unlock()
	next(t, first.accepted)
	next(t, first.accepted) // the second probe shows that the first one has ended
	if len(states) > 0 || !c.Connected() {
		t.Errorf("the connection was given up")
	}
}

// If no broker answers, the link may be at fault: the connection stays, and reports that it does not work.
func TestAllBrokersSilent(t *testing.T) {
	t.Parallel()
	first, second := newValve(t), newValve(t)
	c, states := dialFirst(t, first, second, false)
	first.down.Lock()
	second.down.Lock()
	defer second.down.Unlock()
	next(t, first.accepted)
	next(t, first.accepted)
	if c.Connected() {
		t.Error("a silent broker counts as connected")
	}
	first.down.Unlock()
	if err := c.Flush(t.Context()); err != nil || len(states) > 0 || !c.Connected() {
		t.Errorf("after the silence: %v, %d changes of state, connected: %t", err, len(states), c.Connected())
	}
}

// A broker that needs longer for its greeting than a first attempt lasts is reached by a more patient one.
func TestBusyBrokerIsReached(t *testing.T) {
	t.Parallel()
	to := startServer(t, -1).Addr().String()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() { // ends with the listener
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			time.AfterFunc(2200*time.Millisecond, func() {
				if far, err := net.Dial("tcp", to); err == nil {
					go pass(near, far, new(sync.RWMutex))
					go pass(far, near, new(sync.RWMutex))
				}
			})
		}
	}()
	c := dial(t, comm.Options{URL: l.Addr().String()})
	defer c.Close()
	if got := comm.Raw(c).Opts.Timeout; got != 2*time.Second {
		t.Errorf("a reconnecting client would wait %v for each broker", got)
	}
}

// A port that expects TLS is recognized, although it was too busy to answer during the first attempt and hangs up on
// the later ones before they time out.
func TestBusyTLSPortIsRecognized(t *testing.T) {
	t.Parallel()
	var busy sync.Once
	port := httptest.NewUnstartedServer(nil)
	port.Config.ErrorLog, port.Config.ReadHeaderTimeout = log.New(io.Discard, "", 0), 1500*time.Millisecond
	defer port.Close()
	_, err := comm.DialNATS(t.Context(), comm.Options{URL: port.Listener.Addr().String(), Wait: patience,
		OnWait: func(string) { busy.Do(port.StartTLS) }})
	if !errors.Is(err, comm.ErrTLS) {
		t.Errorf("the dial ends with %v", err)
	}
}

// The watchdog, and no fixed timeout of nats.go, frees a publisher whose broker has stopped reading.
func TestStalledSocketIsClosed(t *testing.T) {
	t.Parallel()
	v := newValve(t)
	c := dial(t, comm.Options{URL: v.address})
	defer c.Close()
	if o := &comm.Raw(c).Opts; o.FlusherTimeout > 0 || o.PingInterval > 0 {
		t.Error("nats.go would end a slow transfer")
	}
	v.up.Lock()
	defer v.up.Unlock()
	stalled := make(chan time.Duration, 1)
	go func() {
		for payload := make([]byte, 1<<20); c.Publish("x", &wire.Header{Kind: wire.Push, Job: "j"}, payload) == nil; {
		}
		stalled <- comm.Stalled(c)
	}()
	if got := next(t, stalled); got < 5*time.Second { // The watchdog counts ticks, so load cannot lower this.
		t.Errorf("Stalled = %v when the socket was closed", got)
	}
}
