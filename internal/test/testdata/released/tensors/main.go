// Command tensors is a worker for the stored jobs of kind tensors: it fits a line. It compiles
// in every released version, and whichever worker serves a rank computes the same bits.
//
//	tensors NATS-URL JOB WORKER
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"tributary/client"
	"tributary/comm"
)

// The numbers follow y = 3·x₀ − 2·x₁ + 0.5, without noise.
var truth = []float32{3, -2, 0.5}

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "tensors:", err)
		os.Exit(1)
	}
}

func run(url, job, worker string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	conn, err := comm.DialNATS(ctx, comm.Options{URL: url, Name: worker, Wait: 30 * time.Second})
	if err != nil {
		return err
	}
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: job, Worker: worker})
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	return errors.Join(train(ctx, w), w.Close(), conn.Close())
}

func train(ctx context.Context, w *client.Worker) error {
	seen := map[int]uint64{} // batches of each rank so far, which is its state
	for {
		work, err := w.Pull(ctx)
		if rewound := (*client.Rewound)(nil); errors.As(err, &rewound) {
			continue
		}
		if errors.Is(err, client.ErrDone) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, rank := range work.Gained {
			seen[rank] = 0
			if work.Step > 0 {
				state, err := w.LoadState(ctx, rank, work.Step)
				if err != nil {
					return err
				}
				seen[rank] = binary.LittleEndian.Uint64(state)
			}
		}
		for _, rank := range work.Ranks {
			grad, loss := gradient(work.Params, rank, seen[rank])
			seen[rank]++
			w.SaveState(rank, binary.LittleEndian.AppendUint64(nil, seen[rank]))
			err := w.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad, Loss: loss, Examples: 1})
			if err != nil && !errors.Is(err, client.ErrNotMine) {
				return err
			}
		}
	}
}

// gradient is that of half the squared error at one point, which follows from the rank and its
// state.
func gradient(p []float32, rank int, n uint64) (grad []float32, loss float64) {
	point := rand.New(rand.NewPCG(uint64(rank), n))
	x := []float32{point.Float32(), point.Float32(), 1}
	var off float32
	for j := range x {
		off += float32(x[j] * (p[j] - truth[j]))
	}
	grad = make([]float32, len(p))
	for j := range x {
		grad[j] = float32(off * x[j])
	}
	return grad, float64(off*off) / 2
}
