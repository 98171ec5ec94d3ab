// Command uneven is the worker of the stored asynchronous job. Each step of each rank changes a parameter of its own, so
// the model shows a step that was skipped or applied twice, in whatever order the steps arrive.
//
//	uneven NATS-URL JOB WORKER [pause]
//
// With pause, rank 0 stops before step 25 and rank 1 before step 35. The worker prints a line and waits to be killed.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"tributary/client"
	"tributary/comm"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3], len(os.Args) > 4); err != nil {
		fmt.Fprintln(os.Stderr, "uneven:", err)
		os.Exit(1)
	}
}

func run(url, job, worker string, pause bool) error {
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
	return errors.Join(train(ctx, w, pause), w.Close(), conn.Close())
}

func train(ctx context.Context, w *client.Worker, pause bool) error {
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
		for _, rank := range work.Ranks {
			if pause && int(work.Step) == 25+10*rank {
				fmt.Println("paused")
				<-ctx.Done()
			}
			grad := make([]float32, len(work.Params))
			grad[2*int(work.Step)+rank] = 1
			err := w.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: grad, Examples: 1})
			if err != nil && !errors.Is(err, client.ErrNotMine) {
				return err
			}
		}
	}
}
