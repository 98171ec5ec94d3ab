package trial

import (
	"context"

	"tributary/internal/builtin/search"
	"tributary/worker"
)

// Search runs the trials of a hyperparameter search one after the other, with the same results as on a cluster. It
// returns them as a flat vector, which [search.Config.Table] turns into a table.
func Search(ctx context.Context, task *worker.Task) ([]float32, error) {
	s, c, on := task.Spec, &task.Spec.Search, task.ForTrials()
	history := make([]float32, len(c.Columns())*c.Trials)
	for first := 0; first < c.Trials && ctx.Err() == nil; first += c.Parallel {
		asked, err := c.Next(s.Seed, c.Table(history), first, min(c.Parallel, c.Trials-first))
		if err != nil {
			return nil, err
		}
		for i, settings := range asked {
			measured, err := worker.Try(ctx, s, on, first+i, settings)
			row := search.Row{Number: first + i, Settings: settings, Measured: measured, Fault: worker.FaultOf(err)}
			row.Write(c, history, 1)
		}
	}
	return history, ctx.Err()
}
