package lab

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/results"
	"tributary/internal/builtin/search"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// landscapeJob returns the search job that evaluates the points of a landscape. Its name is derived from its settings,
// so that repeating the command continues the same job.
func landscapeJob(m *viewed, grid search.Plane) (*job.Record, error) {
	var err error
	if grid.Model, err = filepath.Abs(m.name); err != nil {
		return nil, err
	}
	grid.Digest = checkpoint.Digest(m.params)
	s, trained := job.Default(), m.task.Spec
	s.Model, s.Data, s.Loss, s.Seed, s.Workers, s.Search = trained.Model, trained.Data, trained.Loss, trained.Seed, 1, grid.Search()
	s.Data.Partition, s.Loss.Ranks, s.Eval.Every = job.Partition{}, nil, 0
	s.Name = fmt.Sprintf("landscape-%.4x", sha256.Sum256(fmt.Append(nil, grid, m.task.Digest)))
	if err := s.Validate(); err != nil {
		return nil, err
	}
	return worker.NewRecord(s)
}

// onCluster fills z with the losses at the grid points, which the workers of a cluster compute in a search job.
func (c *LandscapeCmd) onCluster(ctx context.Context, m *viewed, grid search.Plane, z []float64) error {
	rec, err := landscapeJob(m, grid)
	if err != nil {
		return err
	}
	at := follow.ClusterFlags{Broker: c.Broker, Timeout: follow.NoTimeout}
	return at.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		placed, err := follow.Submit(ctx, link, a, rec, 30*time.Second, cli.Waiting)
		if err != nil {
			return err
		}
		fmt.Fprintf(cli.Out, "job %q has the %d points of %s; %s\n", placed.Name, len(z), m.name, at.WorkersHint(placed))
		if err := follow.UntilEnded(ctx, link, placed, cli.Out); err != nil && !errors.Is(err, follow.ErrStopped) {
			return err
		}
		const stopped = "job %q was stopped after %d of %d points: tributary resume %[1]s, then this command again"
		// If the job was stopped before it began, no shard would answer results.Fetch.
		if s, err := admin.StatusOf(ctx, link.NATS(), placed); err == nil && s.Timeline == 0 {
			return fmt.Errorf(stopped, placed.Name, 0, len(z))
		}
		p, err := plan.Compile(placed)
		if err != nil {
			return err
		}
		o, err := results.Fetch(ctx, link, p, nil)
		if err != nil {
			return err
		}
		rows := rec.Spec.Search.Table(o.Params).Rows()
		if len(rows) < len(z) {
			return fmt.Errorf(stopped, placed.Name, len(rows), len(z))
		}
		for i, r := range rows {
			if z[i] = r.Measured["loss"]; r.Fault != search.Fine {
				z[i] = math.Inf(1)
			}
		}
		return nil
	})
}
