package broker

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/comm/keys"
	"tributary/internal/test/ports"
)

// logLines is a log that a test waits for.
type logLines chan string

func (l logLines) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default:
	}
	return len(b), nil
}

func (l logLines) await(t *testing.T, text string) {
	t.Helper()
	for end := time.After(time.Minute); ; {
		select {
		case line := <-l:
			if t.Log(line); strings.Contains(line, text) {
				return
			}
		case <-end:
			t.Fatalf("not logged: %s", text)
		}
	}
}

// TestStrangers: brokers that do not belong together stay apart, and both say why.
func TestStrangers(t *testing.T) {
	for want, change := range map[string]func(*Options){
		"a broker of another cluster":     func(o *Options) { o.Cluster.Name = "other" },
		"a broker with other credentials": func(o *Options) { o.Token = "other" },
		"two brokers have one name":       func(o *Options) { o.Name = "a" },
	} {
		t.Run(want, func(t *testing.T) {
			free, routes := ports.Free(t, 2)
			logs := map[*Broker]logLines{}
			for i, name := range []string{"a", "b"} {
				log := make(logLines, 1000)
				o := Options{Name: name, Token: "secret", Logger: slog.New(slog.NewTextHandler(log, nil)), Cluster: Cluster{Name: "c", Size: 3, Port: free[i], Routes: routes}}
				if i == 1 {
					change(&o)
				}
				b, err := Start(o)
				if err != nil {
					t.Fatal(err)
				}
				defer b.Close()
				logs[b] = log
			}
			for b, log := range logs {
				log.await(t, want)
				// Each attempt counts as a route for a moment, until it is refused.
				tick, end := time.Tick(10*time.Millisecond), time.Now().Add(time.Minute)
				for err := b.Ready(); err == nil || !strings.Contains(err.Error(), "only 1 of the 3 brokers"); err = b.Ready() {
					if now := <-tick; err == nil || now.After(end) {
						t.Fatalf("Ready = %v", err)
					}
				}
			}
		})
	}
}

// TestStoreOfAnother: a store opens only as what it was.
func TestStoreOfAnother(t *testing.T) {
	free, _ := ports.Free(t, 1)
	in := func(name string) Cluster { return Cluster{Name: name, Size: 3, Port: free[0]} }
	all := []Options{{}, {Name: "a", Cluster: in("x")}, {Name: "b", Cluster: in("x")}, {Name: "a", Cluster: in("y")}}
	for first := range 2 {
		dir := t.TempDir()
		for _, i := range []int{first, 3, 2, 1, 0} {
			all[i].StoreDir = dir
			b, err := Start(all[i])
			if err == nil {
				err = b.Close()
			}
			if i == first && err != nil || i != first && !errors.Is(err, ErrOtherCluster) {
				t.Errorf("the store of broker %d, opened by %d: %v", first, i, err)
			}
		}
	}
}

func TestRoutePortInUse(t *testing.T) {
	free, _ := ports.Free(t, 1)
	o := Options{Name: "a", Cluster: Cluster{Name: "c", Size: 3, Port: free[0]}}
	b, err := Start(o)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if _, err := Start(o); !errors.Is(err, ErrPortInUse) || !strings.Contains(err.Error(), "--route-port") {
		t.Errorf("Start = %v", err)
	}
}

// A broker that replaces another one under a new name is refused before it becomes a voter.
func TestNewName(t *testing.T) {
	t.Run("without keys", func(t *testing.T) { testNewName(t, nil) })
	t.Run("with keys", func(t *testing.T) {
		_, address := ports.Free(t, 1)
		testNewName(t, newKeys(t, address))
	})
}

// slowRoute returns an address whose connections reach target only after more than routeWait.
func slowRoute(t *testing.T, target string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	forward := func(from net.Conn) {
		defer from.Close()
		to, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer to.Close()
		go io.Copy(from, to)
		io.Copy(to, from)
	}
	go func() {
		for {
			from, err := ln.Accept()
			if err != nil {
				return
			}
			time.AfterFunc(routeWait*3/2, func() { forward(from) })
		}
	}()
	return ln.Addr().String()
}

func testNewName(t *testing.T, k *keys.Broker) {
	free, routes := ports.Free(t, 3)
	start := func(name string, i int) (*Broker, error) {
		b, err := Start(Options{Name: name, Keys: k, Cluster: Cluster{Name: "c", Size: 3, Port: free[i], Routes: routes}})
		if err == nil {
			t.Cleanup(func() { b.Close() })
		}
		return b, err
	}
	var brokers []*Broker
	for i, name := range []string{"a", "b", "c"} {
		b, err := start(name, i)
		if err != nil {
			t.Fatal(err)
		}
		brokers = append(brokers, b)
	}
	until := func(try func() error) {
		t.Helper()
		tick, end := time.Tick(50*time.Millisecond), time.Now().Add(2*time.Minute)
		for err := try(); err != nil; err = try() {
			if (<-tick).After(end) {
				t.Fatal(err)
			}
		}
	}
	js, _ := jetstream.New(brokers[0].own)
	until(func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "store", Replicas: 3})
		return err
	})
	brokers[2].Close()
	until(brokers[0].Ready)
	if _, err := start("new", 2); err == nil || !strings.Contains(err.Error(), "--name c and an empty --dir") {
		t.Fatalf("Start = %v", err)
	}
	if k == nil {
		port, _ := ports.Free(t, 1) // The other brokers do not dial this port.
		slow := Cluster{Name: "c", Size: 3, Port: port[0], Routes: []string{slowRoute(t, routes[0]), slowRoute(t, routes[1])}}
		if _, err := Start(Options{Name: "far", Cluster: slow}); !errors.Is(err, errAbsentReplica) {
			t.Fatalf("Start with slow routes = %v", err)
		}
	}
	again, err := start("c", 2)
	if err != nil {
		t.Fatal(err)
	}
	until(again.Ready)
	if info, err := again.srv.Jsz(nil); err != nil || info.Meta.Size != 3 {
		t.Errorf("the cluster has the voters %+v (%v), want 3", info.Meta, err)
	}
}
