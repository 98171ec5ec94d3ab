package client

import (
	"context"

	impl "tributary/internal/client"
)

// Lookup names rows of one embedding table, and receives them.
type Lookup = struct {
	Table string
	IDs   []int64 // in any order; repeats are allowed
	// Rows receives one row for each id. Its memory is reused if it has the capacity.
	Rows []float32
	// Found receives, in a lookup for evaluation, whether each id has a row.
	Found []bool
}

// EmbeddingGrad holds gradients for rows of one embedding table. The ids may be in any order. The gradients of an id
// that occurs several times in a contribution are summed in the order in which they are given.
type EmbeddingGrad = struct {
	Table string
	IDs   []int64
	Grads []float32 // one row for each id
}

// Lookup reads rows for training, at the version of work. An id without a row reads as its initial row. Call Lookup
// before the last Push of the work.
//
// An error that wraps ErrNotMine means that the work was abandoned, because its ranks moved or the job was rolled back
// or has ended. The rows are then zeros, Push refuses the work, and the caller should continue with Pull.
func (w *Worker) Lookup(ctx context.Context, work *Work, lookups []Lookup) error {
	return (*impl.Worker)(w).Lookup(ctx, (*impl.Work)(work), lookups)
}

// LookupEval reads the newest rows for evaluation, while the job runs or after it has ended. An id without a row reads
// as zeros.
func (w *Worker) LookupEval(ctx context.Context, lookups []Lookup) error {
	return (*impl.Worker)(w).LookupEval(ctx, lookups)
}
