package client

import (
	"context"

	impl "tributary/internal/client"
	"tributary/internal/core/ledger"
)

// Streams are the ranks whose data a learner reads; see [Worker.Learn].
type Streams = ledger.Streams

// Learn runs the training loop of a job with fragments until the job ends, ctx ends or step fails. x has one element
// per parameter and receives the latest model. step must run one inner optimizer step on x, with the next batch of each
// stream. To leave without losing steps, call [Worker.Drain] afterwards.
func (w *Worker) Learn(ctx context.Context, x []float32, step func(Streams) (tokens uint64, loss float64, err error)) error {
	return (*impl.Worker)(w).Learn(ctx, x, step)
}

// Drain uploads all fragments of x that have unsent inner steps. The updates count in their rounds even after
// [Worker.Close].
func (w *Worker) Drain(ctx context.Context, x []float32) error {
	return (*impl.Worker)(w).Drain(ctx, x)
}
