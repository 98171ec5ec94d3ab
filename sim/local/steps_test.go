package local_test

import (
	"flag"
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"

	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/sim/local"
	"tributary/worker"
)

var countedSteps = flag.Uint64("steps", 5, "the steps of TestBuiltInJobInVirtualTime")

// make bench-instructions counts the instructions of this test, whose job is like that of tributary up. In virtual time
// no timer fires during a step, so a slow or busy machine adds no heartbeats or retries to the count.
func TestBuiltInJobInVirtualTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cluster, err := local.Start(t.Context(), local.Options{Servers: 3})
		if err != nil {
			t.Fatal(err)
		}
		defer cluster.Close()
		spec := job.Default()
		spec.Model = job.Model{Kind: "mlp", Hidden: []int{128}}
		spec.Ranks = 4
		spec.Workers = 4
		spec.Steps = *countedSteps
		spec.Checkpoint.Every = 0
		spec.Eval.Every = 0
		record, err := worker.NewRecord(spec)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cluster.Submit(t.Context(), record); err != nil {
			t.Fatal(err)
		}
		data, err := worker.Load(record.Spec)
		if err != nil {
			t.Fatal(err)
		}
		workers, ctx := errgroup.WithContext(t.Context())
		for i := range spec.Workers {
			name := fmt.Sprint("worker-", i)
			workers.Go(func() error {
				conn := cluster.Connect(name)
				defer conn.Close()
				result, err := worker.Run(ctx, worker.Options{Data: conn, Control: conn, Job: spec.Name, Name: name, Loaded: data})
				if err == nil && result.Pushed != spec.Steps {
					return fmt.Errorf("%s pushed %d gradients in %d steps", name, result.Pushed, spec.Steps)
				}
				return err
			})
		}
		if err := workers.Wait(); err != nil {
			t.Fatal(err)
		}
	})
}
