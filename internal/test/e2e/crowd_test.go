package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"tributary/comm/broker"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
)

// TestManyWorkersStart starts all workers of a job at once. The job must finish although the broker queues only 1 MiB
// for a connection, which is less than the gradients of three workers.
func TestManyWorkersStart(t *testing.T) {
	t.Run("40", func(t *testing.T) { startManyWorkers(t, 40) })
	t.Run("1000", func(t *testing.T) {
		tier.Long(t)
		startManyWorkers(t, 1000)
	})
}

// TestManyWorkersFigures is the benchmark `make bench-crowd`. On an idle machine, the broker must carry less than a
// quarter of one step's tensors in the whole run. Under load, workers use it until their direct connections are up.
func TestManyWorkersFigures(t *testing.T) {
	if os.Getenv("TRIBUTARY_FIGURES") == "" {
		t.Skip("NOT RUN: make bench-crowd measures this")
	}
	for _, workers := range []int{40, 1000} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			share := startManyWorkers(t, workers)
			t.Logf("RESULT %d workers: the broker received %.3f of one step's tensors", workers, share)
			if share > 0.25 {
				t.Error("tensors went through the broker")
			}
		})
	}
}

// startManyWorkers runs a job of three steps. It returns the bytes that the broker received, divided by the bytes of
// one step's tensors.
func startManyWorkers(t *testing.T, workers int) float64 {
	const processes, params = 4, 100_000
	b, err := broker.Start(broker.Options{MaxPayload: 1 << 20, MaxPending: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	s := job.Default()
	s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{params}}}}, job.Data{Name: "none"}
	s.Name, s.Workers, s.Servers, s.Shards, s.Chunk = "crowd", workers, 3, 3, params/3+1
	s.Steps, s.Eval.Every, s.MemoryBudget, s.Timeouts.Worker = 3, 0, 16<<30, job.Duration(time.Minute)
	r := newRigAt(t, s, b.URL())
	var all []*proc
	for i := range processes {
		name := fmt.Sprint("w", i)
		all = append(all, start(t, name, "worker", "bench", "--nats", r.url, "--job", s.Name, "--name", name,
			fmt.Sprint("--count=", workers/processes), "--direct=tcp", "--warmup=0", "--wait=5m", "--log-level=error"))
	}
	for _, p := range all {
		if code, _ := p.exits(5 * time.Minute); code != 0 {
			t.Fatalf("exit code %d:\n%s", code, tail(p.output()))
		}
	}
	if got := r.atStep(s.Steps); got.Step != s.Steps {
		t.Errorf("the job is at step %d", got.Step)
	}
	received, _ := b.Traffic()
	return float64(received) / float64(workers*2*4*params)
}
