package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/internal/test/bubble"
)

// idleHall is three nodes in virtual time, whose messages are counted by subject.
type idleHall struct {
	*hall
	nodes map[string]*Node
	stops map[string]func()

	mu   sync.Mutex
	sent map[string]int // guarded by mu
}

func inIdleHall(t *testing.T, test func(*idleHall)) {
	bubble.Test(t, func(t *testing.T) {
		h := &idleHall{hall: &hall{t: t, dial: comm.NewMemory().Connect, auth: authority.NewMemory(nil), dir: t.TempDir()},
			nodes: map[string]*Node{}, stops: map[string]func(){}, sent: map[string]int{}}
		observer := h.dial("observer")
		defer observer.Close()
		_, err := observer.Subscribe("tb.>", func(subject string, m *wire.Message) {
			defer m.Release()
			h.mu.Lock()
			defer h.mu.Unlock()
			h.sent[subject]++
		})
		noError(t, err)
		for _, name := range []string{"ps-1", "ps-2", "ps-3"} {
			h.nodes[name], h.stops[name] = h.start(name)
		}
		defer func() {
			for _, stop := range h.stops {
				stop()
			}
		}()
		test(h)
	})
}

// messages lets a minute pass for things to settle, and counts the messages of the next one whose subjects contain a text.
func (h *idleHall) messages(containing string) (n int) {
	time.Sleep(time.Minute) // virtual
	h.mu.Lock()
	clear(h.sent)
	h.mu.Unlock()
	time.Sleep(time.Minute)
	h.mu.Lock()
	defer h.mu.Unlock()
	for subject, count := range h.sent {
		if strings.Contains(subject, containing) {
			n += count
		}
	}
	return n
}

// coordinator returns the node that coordinates the last job, and the job's status.
func (h *idleHall) coordinator() (*Node, watch.Status) {
	for _, n := range h.nodes {
		if s := h.status(n); s.State != "" {
			return n, s
		}
	}
	return nil, watch.Status{}
}

// A server sends as many heartbeats for four waiting jobs as for one.
func TestOneHeartbeatPerServer(t *testing.T) {
	inIdleHall(t, func(h *idleHall) {
		count := func() int { return h.messages(".heartbeat") + h.messages(".servers.") }
		h.submit("first", 5)
		one := count()
		for i := range 3 {
			h.submit(fmt.Sprint("more-", i), 5)
		}
		if four := count(); one == 0 || four > one+one/10 {
			h.t.Errorf("%d heartbeats in a minute for one job, %d for four", one, four)
		}
	})
}

// A server that does not coordinate receives only its own heartbeats, and one beacon for all its shards. It still
// replaces a lost coordinator.
func TestBeaconsReplaceHeartbeats(t *testing.T) {
	inIdleHall(t, func(h *idleHall) {
		h.submit("long", 1<<30)
		conn := h.dial("w1")
		defer conn.Close()
		w, err := client.Join(h.t.Context(), client.Options{Conn: conn, Job: "long", Worker: "w1"})
		noError(h.t, err)
		defer w.Close()
		time.Sleep(5 * time.Second) // virtual
		leader, _ := h.coordinator()
		for name, n := range h.nodes {
			before := n.opts.Control.Stats().MsgsIn
			time.Sleep(10 * time.Second)
			const most = 4 + 5 + 2 // heartbeats, beacons and trials of the link
			if rate := (n.opts.Control.Stats().MsgsIn - before) / 10; n != leader && rate > most {
				h.t.Errorf("%s receives %d messages in a second, want at most %d", name, rate, most)
			}
		}
		h.stops[leader.opts.Name]()
		delete(h.stops, leader.opts.Name)
		delete(h.nodes, leader.opts.Name)
		time.Sleep(1200 * time.Millisecond)
		if next, _ := h.coordinator(); next == nil {
			h.t.Error("no server has taken over after the election timeout")
		}
	})
}

// Stopped and finished jobs cause no message. A stopped one still hands out its model, replaces a lost server and resumes.
func TestEndedJobsAreSilent(t *testing.T) {
	inIdleHall(t, func(h *idleHall) {
		t := h.t
		none := h.messages("")
		h.submit("done", 3)
		if err := h.train("w1"); !errors.Is(err, client.ErrDone) {
			t.Fatal(err)
		}
		h.submit("paused", 1<<30)
		conn := h.dial("w1")
		defer conn.Close()
		w, err := client.Join(t.Context(), client.Options{Conn: conn, Job: "paused", Worker: "w1"})
		if err != nil {
			t.Fatal(err)
		}
		_, err = w.Pull(t.Context())
		noError(t, errors.Join(err, w.Close()))
		n, _ := h.coordinator()
		_, err = n.stop([]byte("paused"))
		noError(t, err)
		silent := func(when string) {
			t.Helper()
			if _, before := h.coordinator(); h.messages("tb.paused.")+h.messages("tb.done.") > 0 || h.messages("") > none+3 {
				t.Errorf("%s the jobs cause messages: %v; before: %+v", when, h.sent, before)
			}
			if _, s := h.coordinator(); s.State != watch.Stopped || s.WaitingFor != nil {
				t.Errorf("%s the status is %+v", when, s)
			}
		}
		silent("after the stop")
		model := h.model()
		silent("after the model was read")

		lost := h.rec.Owners[0]
		h.stops[lost]()
		delete(h.stops, lost)
		delete(h.nodes, lost)
		silent("after the loss of a server")
		n, s := h.coordinator()
		if s.Shards[0].Node == lost || !slices.Equal(h.model().Params, model.Params) {
			t.Fatalf("after the loss of %s the status is %+v", lost, s)
		}
		silent("before it is resumed")
		_, err = n.resume([]byte("paused"))
		noError(t, err)
		h.await("the job runs", func() bool { return h.status(n).State == watch.Running })
	})
}
