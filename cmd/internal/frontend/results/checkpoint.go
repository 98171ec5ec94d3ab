package results

import (
	"context"
	"io"

	"tributary/cluster/admin"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/client"
	"tributary/worker"
)

// ExportCheckpoint is like [Export] for the model in checkpoint c, whose job may be running. [Plain] must be true for
// the job, because the parameters are written as the checkpoint has them.
func ExportCheckpoint(ctx context.Context, c *admin.Checkpoint, path string, o export.Options) (*Model, error) {
	m := &Model{Pipeline: c.Plan, Step: c.Step(), Timeline: c.State.Timeline, Privacy: c.Plan.Privacy.Report(c.State.Spent)}
	var err error
	if o.Meta, err = rundir.ModelMetadata(c.Record, m.Privacy); err != nil {
		return nil, err
	}
	defer limitGarbage()()
	return m, rundir.WriteModelFile(path, func(w io.Writer) error {
		written, err := export.Model(ctx, c, w, o)
		if err == nil {
			m.digest, m.Rows = written.Digest, written.Rows
		}
		return err
	})
}

// FetchCheckpoint is like [Fetch] for the model in checkpoint c, whose job may be running.
func FetchCheckpoint(ctx context.Context, c *admin.Checkpoint, task *worker.Task) (*Model, error) {
	params, err := export.Params(ctx, c)
	if err != nil {
		return nil, err
	}
	return evaluated(&client.Snapshot{Params: params, Step: c.Step(), Timeline: c.State.Timeline, Privacy: c.Plan.Privacy.Report(c.State.Spent)}, c.Plan, task)
}
