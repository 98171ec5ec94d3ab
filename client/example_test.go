package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"tributary/client"
	"tributary/comm"
	"tributary/job"
	"tributary/layout"
	"tributary/sim/local"
)

// One worker computes both ranks of a job. Rank 0 pulls the only parameter towards 1 and rank 1 towards 5, so the mean
// of their gradients leads to 3.
func Example() {
	ctx := context.Background()
	spec := job.Default()
	spec.Name = "mean"
	spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "x", Shape: []int{1}}}}
	spec.Data.Name = "none"
	spec.Optimizer = job.Optimizer{Rule: "sgd", Hyper: map[string]any{"lr": 0.5}}
	spec.Workers = 1
	spec.Ranks = 2
	spec.Steps = 20

	// These servers run in this process. comm.DialNATS connects to a cluster instead.
	servers, err := local.Start(ctx, local.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer servers.Close()
	record, err := servers.Submit(ctx, job.NewRecord(spec, nil))
	if err != nil {
		log.Fatal(err)
	}
	conn := servers.Connect("worker-1")
	defer conn.Close()

	if err := pullAndPush(ctx, conn, []float32{1, 5}); err != nil {
		log.Fatal(err)
	}
	model, err := servers.Fetch(ctx, record)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("x = %.3f after %d steps\n", model.Params[0], model.Step)
	// Output: x = 3.000 after 20 steps
}

// pullAndPush works for the job until it has ended. The loss of a rank is (x − targets[rank])²/2.
func pullAndPush(ctx context.Context, conn comm.Conn, targets []float32) error {
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: "mean", Worker: "worker-1"})
	if err != nil {
		return err
	}
	for {
		work, err := w.Pull(ctx)
		if _, rewound := errors.AsType[*client.Rewound](err); rewound {
			continue // The job went back to a checkpoint.
		}
		if errors.Is(err, client.ErrDone) {
			return w.Close()
		}
		if err != nil {
			return errors.Join(err, w.Close())
		}
		for _, rank := range work.Ranks {
			grad := []float32{work.Params[0] - targets[rank]}
			err := w.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad, Examples: 1})
			if err != nil && !errors.Is(err, client.ErrNotMine) { // ErrNotMine: another worker has taken over the rank.
				return errors.Join(err, w.Close())
			}
		}
	}
}
