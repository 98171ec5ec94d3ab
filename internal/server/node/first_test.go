package node_test

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/server/cluster"
	"tributary/job"
	"tributary/layout"
)

// stockCluster is a cluster whose broker has the limits of a stock NATS server.
type stockCluster struct {
	t    *testing.T
	url  string
	dir  string
	link comm.Conn
	auth authority.Authority

	direct string // the address that servers announce for direct connections
}

func newStockCluster(t *testing.T) *stockCluster {
	t.Helper()
	b, err := broker.Start(broker.Options{MaxPayload: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { noError(t, b.Close()) })
	s := &stockCluster{t: t, url: b.URL(), dir: t.TempDir(), auth: authority.NewMemory(nil)}
	s.link = (&place{t: t}).dial(s.url)
	return s
}

// serve starts a server, which lives until it is stopped or the test ends.
func (s *stockCluster) serve(name string) (stop func()) {
	s.t.Helper()
	data, control := (&place{t: s.t}).dial(s.url), (&place{t: s.t}).dial(s.url)
	n, err := cluster.NewNode(cluster.Options{Name: name, Dir: filepath.Join(s.dir, name), Data: data, Control: control, Auth: s.auth, LeaseTTL: time.Minute,
		Direct: s.direct})
	if err != nil {
		s.t.Fatal(err)
	}
	svc, err := n.Serve(comm.Raw(control))
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var g errgroup.Group
	g.Go(func() error { return n.Run(ctx) })
	stop = func() {
		cancel()
		noError(s.t, g.Wait())
		svc.Stop()
	}
	s.t.Cleanup(stop)
	for names := []string(nil); !slices.Contains(names, name); time.Sleep(5 * time.Millisecond) {
		if names, err = admin.Nodes(s.t.Context(), s.auth); err != nil {
			s.t.Fatal(err)
		}
	}
	return stop
}

// record is a job of one worker, two servers and so many parameters.
func record(name string, params int) *job.Record {
	spec := job.Default()
	spec.Name, spec.Data.Name = name, "none"
	spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{params}}}}
	spec.Servers, spec.Shards, spec.Workers, spec.Steps = 2, 3, 1, 2
	spec.Optimizer = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 0.5}}
	return job.NewRecord(spec, nil)
}

func values(n int) []float32 {
	x := make([]float32, n)
	for i := range x {
		x[i] = float32(i%1000) + 0.25
	}
	return x
}

// begins fails unless the job begins with x.
func (s *stockCluster) begins(name string, x []float32) {
	s.t.Helper()
	w, err := client.Join(s.t.Context(), client.Options{Conn: s.link, Control: s.link, Job: name, Worker: "w1"})
	if err != nil {
		s.t.Fatal(err)
	}
	work, err := w.Pull(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	if !slices.Equal(work.Params, x) {
		s.t.Errorf("job %s does not begin with the values that it was given", name)
	}
	noError(s.t, w.Close())
}

// TestFirst: first parameters get to the servers' disks over a stock NATS server, and only
// then there is a job. A second submitter sends what the first one had left.
func TestFirst(t *testing.T) {
	s := newStockCluster(t)
	s.serve("ps-1")
	s.serve("ps-2")
	const n = 3 << 20
	x := values(n)
	var puts, acknowledged atomic.Int64
	ctx, kill := context.WithCancel(t.Context())
	ask := admin.NATSRequester(comm.Raw(s.link))
	counted := func(ctx context.Context, node, what string, req []byte, out any) error {
		isPiece := what == "part-put" && len(req) > 0
		if isPiece {
			puts.Add(1)
		}
		err := ask(ctx, node, what, req, out)
		if isPiece && err == nil && acknowledged.Add(1) == 12 {
			kill()
		}
		return err
	}
	rec := record("big", n)
	if _, err := admin.SubmitFrom(ctx, s.auth, rec, &admin.First{Params: admin.Values(x), Ask: counted}); !errors.Is(err, context.Canceled) {
		t.Fatalf("an interrupted submitter: %v", err)
	}
	if _, err := admin.Job(t.Context(), s.auth, "big"); !errors.Is(err, admin.ErrNoJob) {
		t.Errorf("there is a job whose parameters are missing: %v", err)
	}
	before := acknowledged.Load()
	puts.Store(0)
	// Two processes submit at the same time: one sends.
	var g errgroup.Group
	var made atomic.Int64
	for range 2 {
		g.Go(func() error {
			first := &admin.First{Params: admin.Values(x), Ask: counted}
			placed, err := admin.SubmitFrom(t.Context(), s.auth, record("big", n), first)
			if first.Made() {
				made.Add(1)
			}
			if err == nil && placed.Initial != checkpoint.Digest(x) {
				t.Errorf("the record has other first parameters: %s", placed.Initial)
			}
			return err
		})
	}
	noError(t, g.Wait())
	if n := made.Load(); n != 1 {
		t.Errorf("%d processes made the job", n)
	}
	pieces := int64(4*n/checkpoint.PieceLen + 3) // and a short one of each shard
	if again := puts.Load(); again > pieces-before {
		t.Errorf("%d pieces came again after %d of %d", again, before, pieces)
	}
	s.begins("big", x)
}

// TestFirstRefused: what is wrong with first parameters is said at once.
func TestFirstRefused(t *testing.T) {
	s := newStockCluster(t)
	s.serve("ps-1")
	s.serve("ps-2")
	x := values(1000)
	x[7] = float32(math.Inf(1))
	first := &admin.First{Params: admin.Values(x), Ask: admin.NATSRequester(comm.Raw(s.link))}
	if _, err := admin.SubmitFrom(t.Context(), s.auth, record("bad", 1000), first); !errors.Is(err, wire.ErrNotFinite) || !strings.Contains(err.Error(), `tensor "w" is +Inf at element 7`) {
		t.Errorf("infinite values: %v", err)
	}
	first.Params = admin.Values(x[:5])
	if _, err := admin.SubmitFrom(t.Context(), s.auth, record("bad", 1000), first); err == nil || !strings.Contains(err.Error(), "only 5 can be read") {
		t.Errorf("too few values: %v", err)
	}
}

// TestStoredFirst: what earlier versions have put into the broker's store is copied to the
// servers' disks, and deleted when no job needs it there any more.
func TestStoredFirst(t *testing.T) {
	s := newStockCluster(t)
	auth, err := authority.OpenJetStream(t.Context(), comm.Raw(s.link), authority.JetStreamOptions{Limit: patience})
	noError(t, err)
	s.auth = auth
	js, err := jetstream.New(comm.Raw(s.link))
	noError(t, err)
	objects, err := js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "tributary-values"}) // as the first releases did
	noError(t, err)
	stop := s.serve("ps-1")
	s.serve("ps-2")
	x := values(300_000)
	for _, name := range []string{"old", "older"} {
		rec := record(name, len(x))
		rec.Initial = checkpoint.Digest(x)
		_, err := objects.PutBytes(t.Context(), rec.Initial, wire.Bytes32(x))
		noError(t, err)
		if _, err := admin.Submit(t.Context(), s.auth, rec); err != nil {
			t.Fatal(err)
		}
	}
	s.begins("old", x)
	stop()
	left := func() int {
		all, err := auth.ListValues(t.Context())
		noError(t, err)
		return len(all)
	}
	if left() != 1 {
		t.Fatal("the values are gone while a server is away that needs them")
	}
	s.serve("ps-1")      // on its folder
	s.begins("older", x) // so all owners have copied their parts
	s.serve("ps-3")      // servers look when they start, and then once a minute
	for start := time.Now(); left() > 0; time.Sleep(20 * time.Millisecond) {
		if time.Since(start) > patience {
			t.Fatal("the values stay in the broker's store")
		}
	}
	s.begins("old", x)
}

// TestDamagedFirst: a job whose first parameters are damaged on all servers halts and names the file.
func TestDamagedFirst(t *testing.T) {
	s := newStockCluster(t)
	s.serve("ps-1")
	s.serve("ps-2")
	x := values(300_000)
	placed, err := admin.SubmitFrom(t.Context(), s.auth, record("torn", len(x)), &admin.First{Params: admin.Values(x), Ask: admin.NATSRequester(comm.Raw(s.link))})
	if err != nil {
		t.Fatal(err)
	}
	s.begins("torn", x)
	file := filepath.Join("torn", "gen-0-0.shard-1.db")
	var copies []string
	for start := time.Now(); len(copies) < 2; time.Sleep(20 * time.Millisecond) {
		if copies, _ = filepath.Glob(filepath.Join(s.dir, "*", file)); time.Since(start) > patience {
			t.Fatalf("want two copies: %v", copies)
		}
	}
	for _, path := range copies {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		b[len(b)/2] ^= 1
		noError(t, os.WriteFile(path, b, 0o600))
	}
	if err := admin.Resume(t.Context(), comm.Raw(s.link), placed, "start"); err != nil {
		t.Fatal(err)
	}
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		st, err := admin.StatusOf(t.Context(), comm.Raw(s.link), placed)
		if err == nil && st.State == "halted" {
			if !strings.Contains(st.Reason, file) {
				t.Errorf("halted: %s, which does not name %s", st.Reason, file)
			}
			break
		}
		if time.Since(start) > patience {
			t.Fatalf("the job does not halt: %+v, %v", st, err)
		}
	}
}

// TestJobNamedAsFile: a job may have the name of a file that its server keeps.
func TestJobNamedAsFile(t *testing.T) {
	s := newStockCluster(t)
	s.serve("ps-1")
	s.serve("ps-2")
	x := values(1000)
	if _, err := admin.SubmitFrom(t.Context(), s.auth, record("lock", len(x)), &admin.First{Params: admin.Values(x), Ask: admin.NATSRequester(comm.Raw(s.link))}); err != nil {
		t.Fatal(err)
	}
	s.begins("lock", x)
}

// TestFirstOutlivesServer: a server that ends while first parameters arrive and comes back is
// waited for, and needs only what it lacks.
func TestFirstOutlivesServer(t *testing.T) {
	s := newStockCluster(t)
	stop := s.serve("ps-1")
	s.serve("ps-2")
	x := values(3 << 20)
	ask := admin.NATSRequester(comm.Raw(s.link))
	var puts atomic.Int64
	some, down := make(chan struct{}), make(chan struct{})
	first := &admin.First{Params: admin.Values(x), Wait: patience, Ask: func(ctx context.Context, node, what string, req []byte, out any) error {
		if what == "part-put" {
			if n := puts.Add(1); n == 12 {
				close(some)
			} else if n > 12 {
				<-down
			}
		}
		return ask(ctx, node, what, req, out)
	}}
	var g errgroup.Group
	g.Go(func() error {
		_, err := admin.SubmitFrom(t.Context(), s.auth, record("long", len(x)), first)
		return err
	})
	<-some
	stop()
	close(down)
	s.serve("ps-1")
	noError(t, g.Wait())
	s.begins("long", x)
}

// beforeJob calls do before a job is written.
type beforeJob struct {
	authority.Authority
	do func()
}

func (b beforeJob) CAS(ctx context.Context, op authority.Op) (uint64, error) {
	if strings.HasPrefix(op.Key, admin.JobPrefix) {
		b.do()
	}
	return b.Authority.CAS(ctx, op)
}

// TestForgottenFirst: parts of a first checkpoint that never became a job's go after an
// hour. Those of a job that has not begun stay.
func TestForgottenFirst(t *testing.T) {
	s := newStockCluster(t)
	stop := s.serve("ps-1")
	s.serve("ps-2")
	x := values(1000)
	// A server that sees the job renames its parts.
	if _, err := admin.SubmitFrom(t.Context(), beforeJob{s.auth, stop}, record("waits", len(x)), &admin.First{Params: admin.Values(x), Ask: admin.NATSRequester(comm.Raw(s.link))}); err != nil {
		t.Fatal(err)
	}
	left := checkpoint.Arrival{Dir: checkpoint.Dir{Path: filepath.Join(s.dir, "ps-1", "gone")}, Digest: "abc"}
	noError(t, left.Put(0, []byte("half")))
	files, err := filepath.Glob(filepath.Join(s.dir, "ps-1", "*", ".first-*"))
	if err != nil || len(files) < 2 {
		t.Fatalf("%v, %v", files, err)
	}
	for _, f := range files {
		old := time.Now().Add(-2 * time.Hour)
		noError(t, os.Chtimes(f, old, old))
	}
	s.serve("ps-1")
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(left.Dir.Path); errors.Is(err, os.ErrNotExist) {
			break
		}
		if time.Since(start) > patience {
			t.Fatal("parts without a job stay")
		}
	}
	s.begins("waits", x)
}
