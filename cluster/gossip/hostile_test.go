package gossip

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// real starts a member on real sockets and returns its address.
func real(t *testing.T, key []byte) string {
	t.Helper()
	m, err := New(Options{Name: "m", Role: Server, Bind: local(0), Key: key})
	if err != nil {
		t.Fatal(err)
	}
	list, err := m.create(local(0).Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { list.Shutdown() })
	return m.at.String()
}

func ask(t *testing.T, at string, key []byte) ([]Node, error) {
	return (&Guest{Join: []string{at}, Key: key, Logger: slog.New(slog.DiscardHandler)}).Nodes(t.Context())
}

// Over real sockets, for these are the texts that the library makes of them.
func TestRefused(t *testing.T) {
	open, locked := real(t, nil), real(t, key)
	for _, c := range []struct {
		name, at string
		key      []byte
		want     string
	}{
		{"another key", locked, bytes.Repeat([]byte{8}, 32), "has another --gossip-key"},
		{"no key", locked, nil, "wants a --gossip-key"},
		{"a key too many", open, key, "has no --gossip-key"},
		{"nobody", "127.0.0.1:1", nil, "connection refused"},
		{"no port", "127.0.0.1:x", nil, "want HOST or HOST:PORT"},
		{"a web server", other(t, "HTTP/1.1 400 Bad Request\r\n\r\n"), nil, "is no member of a cluster"},
		{"a web server, with a key", other(t, "HTTP/1.1 400 Bad Request\r\n\r\n"), key, "is no member of a cluster"},
		{"who hangs up", other(t, ""), nil, "is no member of a cluster"},
		{"another program that gossips", foreign(t), nil, "is no member of a cluster"},
	} {
		_, err := ask(t, c.at, c.key)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
	if _, err := New(Options{Name: "a", Bind: netip.MustParseAddrPort("0.0.0.0:0")}); !errors.Is(err, ErrOpenToAll) {
		t.Errorf("without a key on all addresses: got %v", err)
	}
	if _, err := New(Options{Name: "a b", Bind: local(0)}); err == nil {
		t.Error("a name with a space was taken")
	}
}

// other is a server that says something to all who come.
func other(t *testing.T, text string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // until the test ends
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Read(make([]byte, 4096)) // whatever it is
			c.Write([]byte(text))
			c.Close()
		}
	}()
	return l.Addr().String()
}

// foreign is a cluster of another program, made with the same library.
func foreign(t *testing.T) string {
	t.Helper()
	c := memberlist.DefaultLocalConfig()
	c.BindAddr, c.BindPort, c.Logger = "127.0.0.1", 0, slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	list, err := memberlist.Create(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { list.Shutdown() })
	return list.LocalNode().Address()
}

// Rubbish on both ports, some of it with the library's marks and numbers in
// front, leaves a member as it was.
func TestRubbish(t *testing.T) {
	for name, key := range map[string][]byte{"open": nil, "locked": key} {
		at := real(t, key)
		r := rand.New(rand.NewPCG(1, 2))
		udp, err := net.Dial("udp", at)
		if err != nil {
			t.Fatal(err)
		}
		defer udp.Close()
		for i := range 3000 {
			b := make([]byte, r.IntN(200))
			for k := range b {
				b[k] = byte(r.Uint32())
			}
			if len(b) > 0 && i%2 == 0 {
				b[0] = byte(r.IntN(14)) // a type of message
			}
			if i%4 != 0 {
				b = append([]byte("\xf4\x09tributary"), b...)
			}
			udp.Write(b) // it may be lost
			if i%30 == 0 {
				tcp, err := net.Dial("tcp", at)
				if err != nil {
					t.Fatal(err)
				}
				tcp.Write(b) // it may hang up before
				tcp.Close()
			}
		}
		nodes, err := ask(t, at, key)
		if err != nil || len(nodes) != 1 || nodes[0].Name != "m" || nodes[0].State != Alive {
			t.Errorf("%s: after the rubbish: %+v, %v", name, nodes, err)
		}
	}
}

// Whatever a peer says of itself, what is listed can be shown and dialled.
func FuzzCard(f *testing.F) {
	f.Add(metadata{Name: "ps-1", Role: Server}.encode(), []byte{127, 0, 0, 1})
	f.Add(metadata{Name: "b", Role: Broker, NATS: ":4222", Leaving: true}.encode(), []byte(net.IPv6loopback))
	f.Add([]byte(`{"n":"\u001b[2J","r":"server"}`), []byte{1})
	f.Fuzz(func(t *testing.T, meta, ip []byte) {
		tab := &table{}
		tab.begin()
		n := &memberlist.Node{Name: "x", Addr: ip, Port: 1, Meta: meta}
		if tab.NotifyAlive(n) == nil {
			tab.NotifyJoin(n)
		}
		check(t, tab.nodes())
		tab.NotifyLeave(n)
		check(t, tab.nodes())
	})
}

// The same for what it says of others.
func FuzzList(f *testing.F) {
	f.Add([]byte(`[{"name":"ps-1","role":"server","address":"10.0.0.1:7946","state":"dead","seconds":3}]`))
	f.Add([]byte(`[{"name":"ps-1","role":"server","address":"10.0.0.1:7946","state":"left","seconds":-1e300}]`))
	f.Add([]byte(`[{"name":"b","role":"broker","address":"[::1]:1","nats":"h:1","state":"alive","seconds":1e300},null]`))
	f.Fuzz(func(t *testing.T, b []byte) {
		tab, v := &table{}, &visitor{}
		tab.begin()
		tab.MergeRemoteState(b, true)
		check(t, tab.nodes())
		v.MergeRemoteState(b, true)
		check(t, v.nodes)
	})
}

func check(t *testing.T, nodes []Node) {
	t.Helper()
	for _, n := range nodes {
		if !n.valid() || strings.ContainsAny(n.Name+n.NATS, "\x1b\n ") {
			t.Errorf("listed: %+v", n)
		}
	}
	if len(nodes) > maxDeparted+1 {
		t.Errorf("%d nodes are listed", len(nodes))
	}
	if _, err := json.Marshal(nodes); err != nil {
		t.Error(err)
	}
}

// Who is gone is forgotten when many more are, the oldest first.
func TestForgets(t *testing.T) {
	tab := &table{}
	tab.begin()
	for i := range maxDeparted + 10 {
		tab.buryLocked(row{Node{Name: string(rune('a'+i%26)) + strings.Repeat("x", i/26), State: Dead}, time.Unix(int64(i), 0)})
	}
	if len(tab.gone) != maxDeparted {
		t.Errorf("%d are remembered, want %d", len(tab.gone), maxDeparted)
	}
	if _, ok := tab.gone["a"]; ok {
		t.Error("the oldest is still there")
	}
}
