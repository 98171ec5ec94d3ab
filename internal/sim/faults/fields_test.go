package faults

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tributary/cluster/admin"
	store "tributary/cluster/authority"
	"tributary/comm"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/server/cluster"
	"tributary/internal/test/bubble"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// Processes write only the header fields that [wire.Uses] lists for the message's kind, and those that all messages of
// their sender have. The test must see every kind. It logs a hash of the simulation's headers, which shows whether a
// refactoring has changed a byte.
func TestFields(t *testing.T) {
	c := &fieldCheck{undocumented: map[string]int{}}
	c.simulate(t)
	bubble.Test(t, c.runDrivers)
	for what, n := range c.undocumented {
		t.Errorf("%s (%d times), which wire.Uses does not list", what, n)
	}
	for kind := wire.Push; kind < wire.NumKinds; kind++ {
		ofScripts := kind >= wire.Attend && kind <= wire.ParcelPiece // The tests of package sitelink check these.
		if tier.IsLong() && !c.seen[kind] && !ofScripts {
			t.Errorf("no process has sent a %s: add a seed to simulate, or a step to runDrivers", wire.Uses[kind].Name)
		}
	}
}

// fieldCheck collects the kinds and the undocumented fields of the headers that it observes.
type fieldCheck struct {
	mu           sync.Mutex
	seen         [wire.NumKinds]bool
	undocumented map[string]int
}

// observe checks a header. The names of workers begin with w.
func (c *fieldCheck) observe(from string, h *wire.Header) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen[h.Kind] = true
	common := wire.Common.Shard
	if strings.HasPrefix(from, "w") {
		common = wire.Common.Worker
	}
	x := reflect.ValueOf(h).Elem()
	for i := range x.NumField() {
		if x.Field(i).IsZero() {
			continue
		}
		key, _, _ := strings.Cut(x.Type().Field(i).Tag.Get("msgpack"), ",")
		if !strings.Contains(" "+common+" "+wire.Uses[h.Kind].Fields+" ", " "+key+" ") {
			c.undocumented[fmt.Sprintf("%s writes %s in %s", strings.TrimRight(from, "0123456789-."), key, wire.Uses[h.Kind].Name)]++
		}
	}
}

// seedWithFailingSite returns the first seed in which a site's training fails and is tried again.
func seedWithFailingSite(t *testing.T) uint64 {
	return seedWith(t, Registered, func(p *Plan) bool { return p.Study.Lapses && p.Secure }, func(c Counts) bool { return c.Retrained > 0 })
}

// simulate observes the state machines under faults.
func (c *fieldCheck) simulate(t *testing.T) {
	seeds := []uint64{40 | Learners, 41 | Learners, 42 | Learners, 43 | Nodes, 44 | Nodes, 45 | Nodes, Registered, Embeddings, Private}
	for seed := range tier.Pick[uint64](8, 40, 40) {
		seeds = append(seeds, seed)
	}
	seeds = append(seeds, seedWithStepTimeout(t))
	seeds = append(seeds, seedWithFailingSite(t))
	seeds = append(seeds, seedWith(t, External|1, (*Plan).hasClaims, func(c Counts) bool { return c.Matched > 0 && c.ValuesAsked > 0 }))
	hash := sha256.New()
	for _, seed := range seeds {
		p := NewPlan(seed)
		var g *golden
		var err error
		if p.Exact() {
			if g, err = newGolden(p); err != nil {
				t.Fatal(err)
			}
		}
		w, err := newWorld(p, g, nil)
		if err != nil {
			t.Fatal(err)
		}
		w.watch = func(from string, h *wire.Header) {
			c.observe(from, h)
			hash.Write(wire.AppendHeader(nil, h))
		}
		w.begin()
		w.run()
		if w.fault != "" {
			t.Fatalf("seed %d: %s", seed, w.fault)
		}
	}
	t.Logf("hash of all encoded headers: %x", hash.Sum(nil))
}

// observedConn passes the headers that it publishes to a fieldCheck.
type observedConn struct {
	comm.Conn
	name  string
	check *fieldCheck
}

func (c observedConn) Publish(subject string, h *wire.Header, payload []byte) error {
	c.check.observe(c.name, h)
	return c.Conn.Publish(subject, h, payload)
}

// runDrivers observes the kinds that the simulation lacks, because drivers, readers or applications send them. It runs
// two real servers, which announce endpoints that cannot be dialled.
func (c *fieldCheck) runDrivers(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	network, auth, log := comm.NewMemory(), store.NewMemory(nil), slog.New(slog.DiscardHandler)
	connect := func(name string) comm.Conn {
		conn := network.Connect(name)
		t.Cleanup(func() { conn.Close() })
		return observedConn{conn, name, c}
	}
	var servers sync.WaitGroup
	defer servers.Wait()
	defer cancel()
	for _, name := range []string{"ps-1", "ps-2"} {
		n, err := cluster.NewNode(cluster.Options{Name: name, Dir: t.TempDir(), Data: connect(name), Control: connect(name), Auth: auth, Logger: log,
			Direct: "no address", Grant: func(direct.AccessRequest) string { return "token" },
			DialWithToken: func(context.Context, string, string, string) (comm.Conn, error) { return nil, errors.ErrUnsupported }})
		check(err)
		servers.Go(func() { _ = n.Run(ctx) }) // A server that fails shows as a job that does not finish.
	}
	time.Sleep(time.Second) // Virtual time: the servers take their leases.

	// The checkpoint of the model has several pieces, so that the server that copies it asks for an address.
	const size = 1 << 19
	start := func(name string) (*client.Worker, client.Contribution, *plan.Pipeline) {
		s := job.Default()
		s.Name, s.Servers, s.Shards, s.Workers, s.Steps = name, 2, 2, 1, 1
		s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{size}}}}, job.Data{Name: "none"}
		s.Embeddings = map[string]job.Embedding{"user": {Dim: 2}}
		rec, err := admin.SubmitFrom(ctx, auth, job.NewRecord(s, nil), nil)
		check(err)
		pipe, err := plan.Compile(rec)
		check(err)
		router := direct.NewRouter(connect("w1"), direct.Client{}, log)
		t.Cleanup(func() { router.Close() })
		w, err := client.Join(ctx, client.Options{Conn: router, Control: connect("w1"), Job: name, Worker: "w1", Logger: log})
		check(err)
		work, err := w.Pull(ctx)
		check(err)
		return w, client.Contribution{Step: work.Step, Version: work.Version, Grad: make([]float32, size)}, pipe
	}

	w, push, pipe := start("finishes")
	defer w.Close()
	check(w.Report(ctx, 0, "accuracy", 0.5))
	time.Sleep(time.Second) // The shards send heartbeats.
	push.Embeddings = []client.EmbeddingGrad{{Table: "user", IDs: []int64{7}, Grads: []float32{1, 2}}}
	check(w.Push(ctx, push))
	if _, err := w.Pull(ctx); !errors.Is(err, client.ErrDone) {
		t.Fatalf("after the last step: %v", err)
	}
	var ids []int64
	check(client.Reader{Data: connect("w2"), Control: connect("w2")}.ExportTable(ctx, pipe, "user", func(int64) error { return nil },
		func(page []int64, _ []float32) error { ids = append(ids, page...); return nil }))
	if !slices.Equal(ids, []int64{7}) {
		t.Errorf("the scan has found the ids %v", ids)
	}

	w, push, _ = start("halts")
	defer w.Close()
	push.Loss = math.NaN()
	if err := w.Push(ctx, push); !errors.Is(err, wire.ErrNotFinite) {
		t.Errorf("a push with a loss of NaN: %v", err)
	}
}
