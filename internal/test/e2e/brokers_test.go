package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/internal/core/watch"
	"tributary/internal/test/authoritytest"
	"tributary/internal/test/ports"
	"tributary/internal/test/tier"
	"tributary/job"
)

// trio is a cluster of three broker processes, whose names are their indexes.
type trio struct {
	t     *testing.T
	dir   string
	args  [3][]string
	urls  [3]string
	procs [3]*proc
}

// newTrio starts brokers that find each other by --routes, or by gossip. The first listens on
// port, unless that is "".
func newTrio(t *testing.T, port string, gossip bool) *trio {
	c := &trio{t: t, dir: t.TempDir()}
	free, at := ports.Free(t, 9)
	for i := range c.args {
		if i > 0 || port == "" {
			port = strconv.Itoa(free[3+i])
		}
		find := []string{"--routes", strings.Join(at[:3], ",")}
		if gossip {
			find = []string{"--gossip", at[6+i], "--join", strings.Join(at[6:], ",")}
		}
		c.args[i] = append([]string{"broker", "--cluster", "c", "--name", strconv.Itoa(i), "--dir", c.store(i), "--port", port, "--route-port", strconv.Itoa(free[i])}, find...)
		c.urls[i] = "nats://127.0.0.1:" + port
	}
	c.start(0, 1, 2)
	return c
}

func (c *trio) store(i int) string { return filepath.Join(c.dir, strconv.Itoa(i)) }

// start starts brokers, and waits until they have caught up with their cluster.
func (c *trio) start(which ...int) {
	for _, i := range which {
		c.procs[i] = start(c.t, fmt.Sprint("broker-", i), "ps", c.args[i]...)
	}
	for _, i := range which {
		c.procs[i].says("broker at ", patience)
		tick := time.Tick(500 * time.Millisecond)
		await(c.t, patience, say("the broker is ready"), func() bool {
			<-tick
			code, _ := start(c.t, "health", "ps", "health", "--dir", c.store(i)).exits(patience)
			return code == 0
		})
	}
}

func (c *trio) kill(which ...int) {
	for _, i := range which {
		c.procs[i].kill()
		c.procs[i].exits(patience)
	}
}

// leader waits until a bucket has three current replicas, and returns the leading one.
func leader(t *testing.T, nc *nats.Conn, bucket string) (i int) {
	js, err := jetstream.New(nc)
	closed(t, err)
	await(t, patience, say("three current replicas"), func() bool {
		s, err := js.Stream(t.Context(), "KV_"+bucket)
		if err != nil {
			return false
		}
		c := s.CachedInfo().Cluster
		i, err = strconv.Atoi(c.Leader)
		return err == nil && len(c.Replicas) == 2 && c.Replicas[0].Current && c.Replicas[1].Current
	})
	return i
}

// endless is a job of three servers and four workers that runs until it is stopped.
func endless(t *testing.T) *job.Spec {
	return smallJob(t, "name=endless", "steps=1000000", "optimizer.schedule={kind: constant}", "servers=3", "shards=3", "workers=4", "ranks=4", "checkpoint.every=50")
}

// checkpoints waits until the job records a checkpoint well beyond its present step.
func (r *rig) checkpoints() watch.Status {
	r.t.Helper()
	from := r.atStep(1)
	return r.until("a new checkpoint", func(s *watch.Status) bool { return s.Cut.Step > max(from.Step, from.Cut.Step)+r.spec.Checkpoint.Every })
}

// asUndisturbed stops the job and compares it with an undisturbed run. No process may have ended.
func (r *rig) asUndisturbed() {
	r.t.Helper()
	for name, p := range r.procs {
		if !p.alive() {
			r.t.Errorf("%s has ended", name)
		}
	}
	start(r.t, "stop", "ps", "stop", r.spec.Name, "--nats", r.url).succeeds()
	end := r.until("the job stops", (*watch.Status).Ended)
	r.t.Logf("stopped at step %d of timeline %d", end.Step, end.Timeline)
	short := *r.spec
	short.Steps, short.Checkpoint.Every = end.Cut.Step, 0
	same(r.t, r.result(end), reference(r.t, &short))
}

// TestEachBrokerKilled: while any one of three brokers is dead the job makes decisions, and it
// repeats no step. All processes were told of the first broker only, which also loses its disk.
// While all are dead, steps continue.
func TestEachBrokerKilled(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTrio(t, "", true)
	r := newRigAt(t, endless(t), c.urls[0])
	r.workers()
	first := r.checkpoints()
	for i := range c.procs {
		leads := leader(t, r.nats, "tributary")
		c.kill(i)
		killed := time.Now()
		if s := r.checkpoints(); s.Timeline != first.Timeline {
			t.Errorf("timeline %d, want %d", s.Timeline, first.Timeline)
		}
		t.Logf("broker %d killed while %d led: a checkpoint after %v", i, leads, time.Since(killed))
		if i == 0 {
			closed(t, os.RemoveAll(c.store(i)))
		}
		c.start(i)
	}
	leader(t, r.nats, "tributary")
	c.kill(0, 1, 2)
	saved := func() (step uint64) {
		files, _ := checkpoint.Find(r.dir)
		for _, f := range files {
			step = max(step, f.Cut.Step)
		}
		return step
	}
	from := saved()
	await(t, patience, say("steps continue without brokers"), func() bool { return saved() > from+r.spec.Checkpoint.Every })
	c.start(0, 1, 2)
	if s := r.checkpoints(); s.Timeline != first.Timeline {
		t.Errorf("timeline %d after all leases have expired, want %d", s.Timeline, first.Timeline)
	}
	r.ps(0, r.spec.Name, "jobs")
	r.asUndisturbed()
}

// TestConformanceUnderKills: each test of the store's conformance suite begins with the SIGKILL
// of a broker, the leading one or a follower in turns.
func TestConformanceUnderKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, n := newTrio(t, "", false), 0
	authoritytest.Run(t, func(t *testing.T) authority.Authority {
		n++
		nc, bucket := connect(t, c.urls[n%3]), fmt.Sprint("b", n)
		a, err := authority.OpenJetStream(t.Context(), nc, authority.JetStreamOptions{Bucket: bucket})
		if err != nil {
			t.Fatal(err)
		}
		victim := (leader(t, nc, bucket) + n%2) % 3
		c.procs[victim].kill()
		t.Cleanup(func() {
			closed(t, a.Close())
			c.kill(victim)
			c.start(victim)
		})
		return authoritytest.Lossy{Authority: a}
	}, nil)
}

// TestBrokerFigures logs how long the write of a decision takes. It judges no time.
func TestBrokerFigures(t *testing.T) {
	tier.Long(t)
	took := map[string][]time.Duration{}
	decider := func(nc *nats.Conn) func(as string) {
		a, err := authority.OpenJetStream(t.Context(), nc, authority.JetStreamOptions{Limit: patience})
		if err != nil {
			t.Fatal(err)
		}
		op := authority.Op{Key: "k", Value: make([]byte, 1<<10)}
		return func(as string) {
			began := time.Now()
			op.Expect, err = a.CAS(t.Context(), op)
			took[as] = append(took[as], time.Since(began))
			closed(t, err)
		}
	}
	r, c := &rig{t: t, dir: t.TempDir(), port: "0"}, newTrio(t, "", false)
	r.startBroker()
	nc := connect(t, c.urls[0])
	one, three := decider(connect(t, r.url)), decider(nc)
	for range tier.Pick(20, 20, 200) {
		one("one broker")
		three("three brokers")
	}
	for range tier.Pick(1, 1, 7) {
		for i, who := range []string{"leader", "follower"} {
			victim := (leader(t, nc, "tributary") + i) % 3
			c.kill(victim)
			three("after the kill of a " + who)
			c.start(victim)
		}
	}
	for as, all := range took {
		slices.Sort(all)
		t.Logf("%s: %v (%v to %v)", as, all[len(all)/2], all[0], all[len(all)-1])
	}
}
