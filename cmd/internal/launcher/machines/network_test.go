package machines

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/direct"
)

// nameServer is the address of the only name server that this package's tests can reach. It is nil if that is down.
var nameServer atomic.Pointer[net.UDPAddr]

func init() { // Lookups outlast their tests, so the resolver cannot be swapped later.
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		if at := nameServer.Load(); at != nil {
			return net.DialUDP("udp", nil, at)
		}
		return nil, errors.New("the name server is down")
	}}
}

// serveNames answers that every name is 127.0.0.1, until port is closed.
func serveNames(port *net.UDPConn) {
	for query := make([]byte, 1500); ; {
		n, from, err := port.ReadFrom(query)
		var m dnsmessage.Message
		if err != nil || m.Unpack(query[:n]) != nil {
			return
		}
		m.Response, m.Authoritative = true, true
		if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
			m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}}
		}
		if answer, err := m.Pack(); err == nil {
			port.WriteTo(answer, from)
		}
	}
}

// A machine's three kinds of connection outlast a lookup that is longer than their timeouts, and then the name server.
func TestConnectionsWithAFailingNameServer(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(broker.Options{StoreDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	endpoint, err := direct.Listen("127.0.0.1:0", comm.NewMemory(), direct.EndpointOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	go endpoint.Run(ctx)
	port, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	time.AfterFunc(dialTimeout+dialTimeout/4, func() { serveNames(port) })

	named := strings.NewReplacer("127.0.0.1", "machine.test", "nats://", "").Replace
	dials := map[string]func() (io.Closer, error){
		"a launcher": func() (io.Closer, error) { return TCP{}.Dial(ctx, named(b.URL())) },
		"a broker's client": func() (io.Closer, error) {
			return comm.DialNATS(ctx, comm.Options{URL: named(b.URL()), Wait: time.Minute})
		},
		"a direct connection": func() (io.Closer, error) {
			return direct.Dial(ctx, named(endpoint.Address("")), direct.Client{TCP: true})
		},
	}
	for _, at := range []*net.UDPAddr{port.LocalAddr().(*net.UDPAddr), nil} {
		nameServer.Store(at)
		var dialing sync.WaitGroup
		for name, dial := range dials {
			dialing.Go(func() {
				if conn, err := dial(); err != nil {
					t.Errorf("%s with the name server %v: %v", name, at, err)
				} else {
					conn.Close()
				}
			})
		}
		dialing.Wait()
	}
}
