package doctor

import (
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/serve"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/credentials"
	"tributary/comm/keys"
	"tributary/internal/server/cluster"
)

// These tests follow the advice on faults that a test with real processes on one machine cannot bring about.

func startBroker(t *testing.T, o broker.Options) *broker.Broker {
	o.StoreDir = t.TempDir()
	b, err := broker.Start(o)
	check(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

func TestAdviceOnJetStream(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true, JetStream: enabled, StoreDir: t.TempDir()})
		check(t, err)
		go s.Start()
		defer s.Shutdown()
		if !s.ReadyForConnections(time.Minute) {
			t.Fatal("the broker does not start")
		}
		nc, err := nats.Connect(s.ClientURL())
		check(t, err)
		defer nc.Close()
		store, err := authority.OpenJetStream(t.Context(), nc, authority.JetStreamOptions{})
		want := "failure jetstream .*nats-server -js"
		if enabled {
			check(t, err)
			check(t, store.Close())
			want = "ok jetstream"
		} else if err == nil || !strings.Contains(err.Error(), "enable JetStream (nats-server -js)") {
			t.Errorf("the store without JetStream: %v", err)
		}
		expect(t, examine(t, Cmd{Broker: cli.Broker{NATS: s.ClientURL()}}, 0), want)
	}
}

// distant is a connection within this machine that reports the address of another one. It is also its own dialer.
type distant struct{ net.Conn }

func (distant) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 4222} }

func (distant) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	return distant{conn}, err
}

func TestAdviceOnTheRoute(t *testing.T) {
	plain := startBroker(t, broker.Options{})
	expect(t, examine(t, Cmd{Broker: cli.Broker{NATS: "broker.invalid"}}, 0), "failure name .*give the broker's address with --nats")
	expect(t, examine(t, Cmd{Broker: cli.Broker{NATS: plain.URL()}}, 0), "ok login")

	fromAfar := func(url string, options ...nats.Option) (r report) {
		nc, err := nats.Connect(url, append(options, nats.SetCustomDialer(distant{}), nats.Timeout(time.Minute))...)
		check(t, err)
		defer nc.Close()
		(&checker{now: time.Now}).checkTLS(&r, url, nc)
		return r
	}
	expect(t, fromAfar(plain.URL()), "warning tls .*create keys with")
	at := freeAddress(t)
	folder, err := keys.Create(filepath.Join(t.TempDir(), "keys"), keys.Options{Addresses: []string{at.String()}})
	check(t, err)
	defer folder.Close()
	brokerKeys, err := keys.ReadBroker(folder.Path(keys.Brokers), time.Now())
	check(t, err)
	file, err := credentials.Read(folder.Path(keys.Operator))
	check(t, err)
	url := startBroker(t, broker.Options{Port: int(at.Port()), Keys: brokerKeys}).URL()
	expect(t, fromAfar(url, comm.CredsOptions(file, url)...), "ok tls .*TLS 1.3")
}

func TestAdviceOnServers(t *testing.T) {
	ctx := t.Context()
	connect := func(b *broker.Broker) (*cli.Link, cli.Broker) {
		access := cli.Broker{NATS: b.URL(), Cluster: cli.Cluster{Token: "secret"}, Wait: time.Minute}
		link, err := access.Connect(ctx, "ps-1", noLog)
		check(t, err)
		t.Cleanup(func() { link.Close() })
		return link, access
	}
	forTensors := broker.Options{Port: int(freeAddress(t).Port()), Token: "secret"}
	second := startBroker(t, forTensors)
	link, _ := connect(startBroker(t, broker.Options{Token: "secret"}))
	other, access := connect(second)
	link.Data, other.Data = other.Data, link.Data
	o := cluster.Options{Name: "ps-1", Dir: t.TempDir(), Logger: noLog}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { serve.RunNode(ctx, link, o, func(*cluster.Node) {}) })
	awaitFailures := func(n int) (r report) {
		c := &checker{Cmd: &Cmd{Timeout: time.Minute}, now: time.Now}
		for c.checkServer(ctx, &r, link.NATS(), "ps-1"); r.count(failure) != n && admin.Sleep(ctx, 10*time.Millisecond); {
			r = nil
			c.checkServer(ctx, &r, link.NATS(), "ps-1")
		}
		return r
	}
	awaitFailures(0)
	check(t, second.Close())
	expect(t, awaitFailures(1), "failure servers ps-1: .*doctor on its machine")
	expect(t, examine(t, Cmd{Broker: access}, 0), "failure port .*start the broker")
	startBroker(t, forTensors)
	awaitFailures(0)

	probe := func(address string, local bool) (r report) {
		checkDirect(ctx, &r, "ps-1", address, local)
		return r
	}
	listen := func(at string) (announced, bound string) {
		e, announced, err := (&cli.Link{Data: other.Data, Control: link.Control}).Listen(at, access, cli.Trust{}, noLog)
		check(t, err)
		running.Go(func() { e.Run(ctx) })
		return announced, e.Address("")
	}
	expect(t, probe(freeAddress(t).String()+" ID", true), "warning direct .*choose another with --direct-at")
	announced, bound := listen("127.0.0.1:0")
	expect(t, probe(announced, true), "ok direct")
	expect(t, probe(announced, false), "warning direct .*--direct-at 0.0.0.0:4300")
	announced, everywhere := listen("0.0.0.0:0")
	if expect(t, probe(announced, true), "ok direct"); !isLoopback(strings.Fields(bound)[0]) || isLoopback(strings.Fields(everywhere)[0]) {
		t.Errorf("the endpoints listen at %s and %s", bound, everywhere)
	}
}
