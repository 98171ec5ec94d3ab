// Command tables is a worker for the stored job with an embedding table. It compiles from release 0.2.0 on, and any
// worker that serves a rank computes the same bits.
//
//	tables NATS-URL JOB WORKER [halfway]
//
// With halfway, shard 1 gets no gradient of step 30, so that the step stays half applied.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"tributary/client"
	"tributary/comm"
	"tributary/comm/wire"
)

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3], len(os.Args) > 4); err != nil {
		fmt.Fprintln(os.Stderr, "tables:", err)
		os.Exit(1)
	}
}

// lossyConn drops the pushes of step 30 to one subject.
type lossyConn struct {
	comm.Conn
	subject string
}

func (c lossyConn) Publish(subject string, h *wire.Header, payload []byte) error {
	if subject == c.subject && h.Kind == wire.Push && h.Step == 30 {
		return nil
	}
	return c.Conn.Publish(subject, h, payload)
}

func run(url, job, worker string, halfway bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	conn, err := comm.DialNATS(ctx, comm.Options{URL: url, Name: worker, Wait: 30 * time.Second})
	if err != nil {
		return err
	}
	if halfway {
		conn = lossyConn{conn, comm.ShardSubject(job, 1, worker)}
	}
	w, err := client.Join(ctx, client.Options{Conn: conn, Job: job, Worker: worker})
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	for err == nil {
		var rewound *client.Rewound
		if err = step(ctx, w); errors.As(err, &rewound) || errors.Is(err, client.ErrNotMine) {
			err = nil
		}
	}
	if errors.Is(err, client.ErrDone) {
		err = nil
	}
	return errors.Join(err, w.Close(), conn.Close())
}

// step moves one row for each rank towards its id. The ids drift, so that early rows expire.
func step(ctx context.Context, w *client.Worker) error {
	work, err := w.Pull(ctx)
	if err != nil {
		return err
	}
	for _, rank := range work.Ranks {
		id := int64(work.Step/10 + work.Step%7 + 50*uint64(rank))
		lookups := []client.Lookup{{Table: "user", IDs: []int64{id}}}
		if err := w.Lookup(ctx, &work, lookups); err != nil {
			return err
		}
		row := lookups[0].Rows
		grad := client.EmbeddingGrad{Table: "user", IDs: []int64{id}, Grads: []float32{row[0] - float32(id), row[1] + work.Params[0]}}
		dense := make([]float32, len(work.Params))
		dense[0] = work.Params[0] - row[0]
		err := w.Push(ctx, client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: dense, Embeddings: []client.EmbeddingGrad{grad}})
		if err != nil {
			return err
		}
	}
	return nil
}
