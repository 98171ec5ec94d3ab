package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"tributary/internal/core/watch"
)

// TestNear: tensors that are read where they lie, in memory of other processes, give the
// bits of copied ones, whatever the process was doing that is killed, and beside workers
// who take other ways. Chunks are whole pages here, so that versions are mapped.
func TestNear(t *testing.T) {
	t.Parallel()
	spec := smallJob(t, "name=near", "model={kind: mlp, hidden: [1500]}", "chunk=16384", "shards=3", "steps=1000000", "batch=2",
		"optimizer.schedule={kind: constant}", "ranks=3", "workers=3", "checkpoint.every=20")
	r, rng := newRig(t, spec), rand.New(rand.NewPCG(1, 1))
	for i, way := range []string{"shared", "tcp", "off"} {
		r.worker(fmt.Sprintf("w%d", i+1), "--direct", way)
	}
	next := func(n uint64) {
		at := r.until("the job runs", func(s *watch.Status) bool { return s.State == "running" })
		r.until("the job goes on", func(s *watch.Status) bool {
			return s.Step >= at.Step+n || s.Timeline > at.Timeline && s.Step > s.Checkpoint
		})
	}
	for i, name := range []string{"w1", "ps-1", "w2", "again-0", "ps-2"} {
		next(5 + rng.Uint64N(20))
		before := r.status()
		r.procs[name].kill()
		if name == "ps-1" || name == "ps-2" {
			r.server(name)
			r.resumes(before)
		} else {
			r.worker(fmt.Sprintf("again-%d", i))
		}
	}
	next(5)
	start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	t.Logf("stopped at step %d of timeline %d", end.Step, end.Timeline)
	got := r.result(end)
	r.end()
	short := *spec
	short.Steps = end.Checkpoint
	same(t, got, reference(t, &short))
}

// TestMixedWays: parameters reach a worker that is connected only through the broker while
// an idle one, at whose place it serves now, is connected directly.
func TestMixedWays(t *testing.T) {
	t.Parallel()
	spec := fedJob(t, "name=mixed", "servers=1", "federated.fraction_train=0.1667", "federated.rounds=1000000") // two places
	r := newRig(t, spec)
	r.worker("b")
	r.worker("c")
	r.atStep(3)
	r.worker("a", "--direct", "off")
	serves := func(s *watch.Status) bool {
		return slices.ContainsFunc(s.Workers, func(w watch.Worker) bool { return w.Name == "a" && len(w.Ranks) > 0 })
	}
	at := r.until("a serves a place", serves)
	r.atStep(at.Step + 10)
}
