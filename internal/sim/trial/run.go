// Package trial runs a synchronous job in one goroutine, without a cluster. The result is bitwise identical to a
// cluster's. Experiments use it to train hundreds of small models.
package trial

import (
	"context"

	"tributary/worker"
)

// ErrNotFinite is returned if a parameter becomes NaN or infinite.
var ErrNotFinite = worker.ErrNotFinite

// Measured holds a model's results on the test set after a given number of updates.
type Measured = worker.Evaluated

// Run trains the task's model in the calling goroutine, without a cluster, and returns the final parameters. It passes
// the result of every evaluation to the function each.
func Run(ctx context.Context, task *worker.Task, each func(Measured) error) ([]float32, error) {
	return task.RunLocal(ctx, each)
}
