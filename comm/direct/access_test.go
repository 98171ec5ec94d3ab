package direct

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/test/bubble"
)

// served is an endpoint with one client, which is a pipe.
type served struct {
	*Endpoint
	nc    net.Conn
	lines chan string
	ended chan struct{}
}

func serveOne(connected func() bool) *served {
	s := &served{Endpoint: &Endpoint{opts: EndpointOptions{Credentials: Credentials{Token: "secret"}, Logger: slog.New(slog.DiscardHandler)},
		port: comm.NewMemory().Port(), passes: passes{connected: connected}, links: map[*link]struct{}{}}, lines: make(chan string, 1000), ended: make(chan struct{})}
	var far net.Conn
	s.nc, far = net.Pipe()
	go func() { s.serve(far); close(s.ended) }()
	go func() { // ends with the pipe
		for in := bufio.NewScanner(s.nc); in.Scan(); {
			s.lines <- in.Text()
		}
	}()
	return s
}

func (s *served) say(format string, args ...any) { fmt.Fprintf(s.nc, format+"\r\n", args...) }

// refusals are the errors that the client was told since the last call.
func (s *served) refusals() (all []string) {
	synctest.Wait()
	for len(s.lines) > 0 {
		if l := <-s.lines; strings.HasPrefix(l, "-ERR") {
			all = append(all, l)
		}
	}
	return all
}

// live lets time pass, in which the client goes on saying that it lives.
func (s *served) live(d time.Duration) {
	for ; d > 0; d -= time.Second {
		time.Sleep(time.Second)
		s.say("PONG")
	}
	synctest.Wait()
}

func (s *served) over() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// A worker uses its own subjects with its token, and no others; another's token, or a made up
// one, opens nothing.
func TestAccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := serveOne(nil)
		s.say(`CONNECT {"job":"j","worker":"a","access":%q}`, s.Admit("j", "a"))
		allowed := []string{"SUB tb.j.worker.a 1", "SUB tb.j.params 2", "PUB tb.j.shard.0.a 0\r\n", "PUB tb.j.shard.7.a 0\r\n",
			"SUB tb.j.peer.a.* 7", "PUB tb.j.peer.b.a 0\r\n"}
		denied := []string{"SUB tb.j.worker.b 3", "SUB tb.other.params 4", "SUB tb.j.* 5", "SUB > 6", "PUB tb.j.shard.0.b 0\r\n", "PUB tb.other.shard.0.a 0\r\n", "PUB tb.j.coord.a 0\r\n",
			"SUB tb.j.peer.b.* 8", "SUB tb.j.peer.*.* 9", "SUB tb.other.peer.a.* 10", "PUB tb.j.peer.a.b 0\r\n", "PUB tb.other.peer.b.a 0\r\n"}
		for _, line := range allowed {
			s.say("%s", line)
		}
		if got := s.refusals(); len(got) > 0 {
			t.Errorf("refused: %q", got)
		}
		for _, line := range denied {
			if s.say("%s", line); len(s.refusals()) != 1 {
				t.Errorf("allowed: %s", line)
			}
		}
		s.say(`CONNECT {"job":"j","worker":"b","access":%q}`, s.Admit("j", "a"))
		if got := s.refusals(); !slices.Equal(got, []string{"-ERR 'Authorization Violation'"}) {
			t.Errorf("with the token of another worker: %q", got)
		}
		s.nc.Close()
		<-s.ended
	})
}

// A connection ends when its worker stops asking through the broker, in which nobody but the
// broker can hinder it; but not while the server itself has lost the broker.
func TestUnconfirmed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var away atomic.Bool
		s := serveOne(func() bool { return !away.Load() })
		token := s.Admit("j", "a")
		s.say(`CONNECT {"job":"j","worker":"a","access":%q}`, token)
		for range 10 {
			s.live(confirmEvery)
			if s.Admit("j", "a") != token {
				t.Fatal("the token changes while it is in use")
			}
		}
		away.Store(true)
		s.live(time.Minute)
		away.Store(false)
		const early, promised = routeTTL - 2*time.Second, 20 * time.Second // docs/security.md makes the promise.
		s.live(early)
		if s.over() {
			t.Fatal("it ended though the broker was away")
		}
		s.live(promised - early)
		if !s.over() {
			t.Fatal("it goes on though nobody confirms it")
		}
		if again := s.Admit("j", "a"); again == token {
			t.Error("the old token opens again")
		}
		s.nc.Close()
	})
}

// Of two workers of one process one may be shut out.
func TestUnconfirmedMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := serveOne(nil)
		for _, w := range []string{"a", "b"} {
			s.say(`CONNECT {"job":%q,"worker":"w","access":%q}`, w, s.Admit(w, "w"))
			s.say("SUB tb.%s.params %s", w, w)
		}
		for range 5 {
			s.live(confirmEvery)
			s.Admit("a", "w")
		}
		heard := func(job string) bool { return s.port.Listens([]string{comm.ParamsSubject(job)}) }
		if s.over() || !heard("a") || heard("b") {
			t.Errorf("ended: %t; hears a: %t, b: %t", s.over(), heard("a"), heard("b"))
		}
		s.nc.Close()
		<-s.ended
	})
}

// A worker confirms its routes while it computes, until it leaves.
func TestRouterConfirms(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		broker := comm.NewMemory()
		node := broker.Connect("node")
		asked := 0
		if _, err := node.Subscribe(comm.ShardAll("j", 0), func(_ string, m *wire.Message) {
			if m.Kind == wire.AskAddress {
				asked++
			}
			m.Release()
		}); err != nil {
			t.Fatal(err)
		}
		r := NewRouter(broker.Connect("worker"), Client{}, slog.New(slog.DiscardHandler))
		inbox, err := r.Subscribe(comm.WorkerSubject("j", "w"), func(_ string, m *wire.Message) { m.Release() })
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Publish(comm.ShardSubject("j", 0, "w"), &wire.Header{Kind: wire.Where, Job: "j", Worker: "w"}, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute + time.Second) // a long gradient
		synctest.Wait()
		if want := 1 + int(time.Minute/confirmEvery); asked != want {
			t.Errorf("asked %d times in a minute, want %d", asked, want)
		}
		if err := inbox.Unsubscribe(); err != nil {
			t.Error(err)
		}
		was := asked
		time.Sleep(time.Minute)
		synctest.Wait()
		if asked != was {
			t.Errorf("asked %d times after leaving", asked-was)
		}
		for _, c := range []io.Closer{r, node} {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}
