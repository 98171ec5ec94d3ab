package node_test

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/layout"
)

const patience = 2 * time.Minute // no wait of a test is longer, on the busiest machine

// place is a broker and one server with a job of one worker and so many parameters,
// in chunks of the given length.
type place struct {
	t       *testing.T
	url     string
	control comm.Conn
	job     string
	decided chan *ledger.Decision
	auth    authority.Authority
	errors  errorLines
	rec     *job.Record
}

// errorLines are what a server logs as errors.
type errorLines chan string

func (l errorLines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

func newPlace(t *testing.T, params, chunk int, o broker.Options, changes ...func(*job.Spec)) *place {
	t.Helper()
	return newSlowPlace(t, params, chunk, o, 1, 1, changes...)
}

// newSlowPlace is newPlace for so many workers, with shards that are so many times
// slower.
func newSlowPlace(t *testing.T, params, chunk int, o broker.Options, workers, slow int, changes ...func(*job.Spec)) *place {
	t.Helper()
	b, err := broker.Start(o)
	if err != nil {
		t.Fatal(err)
	}
	p := &place{t: t, url: b.URL(), job: "slow", decided: make(chan *ledger.Decision, 100), auth: authority.NewMemory(nil), errors: make(errorLines, 100)}
	t.Cleanup(func() { noError(t, b.Close()) })
	p.control = p.dial(p.url)
	if _, err := p.control.Subscribe(comm.DecisionsSubject(p.job), func(_ string, m *wire.Message) {
		if d, err := ledger.Decode(m.Tail); err == nil {
			p.decided <- d
		}
		m.Release()
	}); err != nil {
		t.Fatal(err)
	}
	n, err := cluster.NewNode(cluster.Options{Name: "ps-1", Dir: t.TempDir(), Data: p.dial(p.url), Control: p.dial(p.url), Auth: p.auth, Slow: slow,
		LeaseTTL: time.Minute, // a busy machine is no reason to go
		Logger:   slog.New(slog.NewTextHandler(p.errors, &slog.HandlerOptions{Level: slog.LevelError}))})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Serve(comm.Raw(p.control)); err != nil {
		t.Fatal(err)
	}
	g, ctx := errgroup.WithContext(t.Context())
	g.Go(func() error { return n.Run(ctx) })
	t.Cleanup(func() { noError(t, g.Wait()) }) // the test's context has ended
	spec := job.Default()
	spec.Name, spec.Data.Name = p.job, "none"
	spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{params}}}}
	spec.Servers, spec.Shards, spec.Workers, spec.Steps = 1, 2, workers, 2
	spec.Chunk = chunk
	spec.Optimizer = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 0.5}}
	for _, change := range changes {
		change(spec)
	}
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		var err error
		if p.rec, err = admin.Submit(t.Context(), p.auth, job.NewRecord(spec, nil)); err == nil {
			return p
		}
		if !errors.Is(err, admin.ErrTooFewNodes) || time.Since(start) > patience {
			t.Fatal(err)
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

func (p *place) dial(url string) comm.Conn {
	p.t.Helper()
	c, err := comm.DialNATS(p.t.Context(), comm.Options{URL: url, Name: "test", Wait: patience})
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { noError(p.t, c.Close()) })
	return c
}

func (p *place) join(name string, data comm.Conn) *client.Worker {
	p.t.Helper()
	w, err := client.Join(p.t.Context(), client.Options{Conn: data, Control: p.control, Job: p.job, Worker: name})
	if err != nil {
		p.t.Fatal(err)
	}
	return w
}

// gate is a proxy that can hold back what a client sends.
type gate struct {
	to  string
	mu  sync.Mutex // held while nothing may pass
	url string
}

func newGate(t *testing.T, to string) *gate {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{to: strings.TrimPrefix(to, "nats://"), url: "nats://" + l.Addr().String()}
	t.Cleanup(func() { noError(t, l.Close()) })
	go func() { // ends with the listener
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			go g.carry(near)
		}
	}()
	return g
}

// carry ends with either connection.
func (g *gate) carry(near net.Conn) {
	far, err := net.Dial("tcp", g.to)
	if err != nil {
		near.Close()
		return
	}
	go func() {
		io.Copy(near, far)
		near.Close()
	}()
	defer far.Close()
	for b := make([]byte, 32<<10); ; {
		n, err := near.Read(b)
		if err != nil {
			return
		}
		g.mu.Lock()
		_, err = far.Write(b[:n])
		g.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// TestBlockedLink: while a gradient waits for a link that takes nothing, the
// coordinator goes on hearing that the worker lives.
func TestBlockedLink(t *testing.T) {
	const params = 8 << 20 // far more than sockets buffer
	p := newPlace(t, params, layout.MaxChunkLen, broker.Options{})
	g := newGate(t, p.url)
	w := p.join("w1", p.dial(g.url))
	work, err := w.Pull(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	beats := make(chan struct{}, 1000)
	sub, err := p.control.Subscribe(comm.AliveSubject(p.job, "w1"), func(_ string, m *wire.Message) {
		m.Release()
		beats <- struct{}{}
	})
	if err != nil {
		t.Fatal(err)
	}
	g.mu.Lock()
	pushed := make(chan error, 1)
	go func() {
		err := w.Push(t.Context(), client.Contribution{Rank: work.Ranks[0], Step: work.Step, Version: work.Version, Grad: make([]float32, params)})
		if err == nil { // Push may return while other goroutines prepare the chunks.
			err = w.Flush(t.Context())
		}
		pushed <- err
	}()
	for range 4 {
		select {
		case <-beats:
		case <-time.After(patience):
			t.Fatal("no heartbeat while a gradient waits")
		}
	}
	select {
	case err := <-pushed:
		t.Errorf("the push did not wait for the link: %v", err)
		pushed <- err
	default:
	}
	g.mu.Unlock()
	noError(t, <-pushed)
	noError(t, sub.Unsubscribe())
	noError(t, w.Close())
}

func withRankState(s *job.Spec) { s.RankState = true }

// inflating is a connection on which every push is longer than a message may be.
type inflating struct{ comm.Conn }

func (c inflating) Publish(subject string, h *wire.Header, payload []byte) error {
	if h.Kind == wire.Push {
		payload = make([]byte, comm.MaxMessageBytes+1)
	}
	return c.Conn.Publish(subject, h, payload)
}

// TestNeverSent: what no receiver would take ends the job with a sentence, not with
// a wait.
func TestNeverSent(t *testing.T) {
	p := newPlace(t, 100, 0, broker.Options{})
	w := p.join("w1", inflating{p.dial(p.url)})
	work, err := w.Pull(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Push(t.Context(), client.Contribution{Rank: 0, Step: work.Step, Version: work.Version, Grad: make([]float32, 100)}); err != nil {
		t.Fatal(err)
	}
	for {
		select {
		case d := <-p.decided:
			if d.Kind != ledger.Halt {
				continue
			}
			if !strings.Contains(d.Reason, "too large") {
				t.Errorf("halted: %s", d.Reason)
			}
			noError(t, w.Close())
			return
		case <-time.After(patience):
			t.Fatal("the job does not halt")
		}
	}
}

// TestCloseTwice: a worker may be closed from several goroutines.
func TestCloseTwice(t *testing.T) {
	p := newPlace(t, 100, 0, broker.Options{})
	w := p.join("w1", p.dial(p.url))
	var g errgroup.Group
	for range 8 {
		g.Go(w.Close)
	}
	noError(t, g.Wait())
}

// TestUnreadableDecision: a coordinator that finds something in place of the record that is none
// ends with an error, once, and does not try for ever.
func TestUnreadableDecision(t *testing.T) {
	p := newPlace(t, 100, 0, broker.Options{})
	a, b := p.join("w1", p.dial(p.url)), p.join("w2", p.dial(p.url))
	for d := range p.decided {
		if d.Kind == ledger.Begin {
			break
		}
	}
	for overwritten := false; !overwritten; { // between two decisions
		e, err := p.auth.Get(t.Context(), "ledger."+p.job)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.auth.CAS(t.Context(), authority.Op{Key: e.Key, Value: []byte("rubbish"), Expect: e.Revision})
		overwritten = err == nil
	}
	noError(t, a.Close()) // its rank has to go to the other
	select {
	case line := <-p.errors:
		if !strings.Contains(line, "ledger."+p.job) {
			t.Errorf("the server says: %s", line)
		}
	case <-time.After(patience):
		t.Error("the server does not say that the record cannot be read")
	}
	noError(t, b.Close())
	if n := len(p.errors); n > 3 {
		t.Errorf("%d more errors", n)
	}
}
