package ctl

import (
	"context"
	"fmt"
	"time"

	"tributary/cluster/authority"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/job"
	"tributary/watch"
)

// StopCmd stops a job.
type StopCmd struct {
	Job string `arg:"" help:"Name of the job."`
	follow.ForceFlag
	follow.ClusterFlags
}

// Run asks the coordinator to stop and waits until the checkpoint is recorded.
func (c *StopCmd) Run(ctx context.Context) error {
	if err := useActiveRun(&c.Broker, c.Job); err != nil {
		return err
	}
	c.Timeout = max(c.Timeout, 30*time.Second)
	return c.WithCluster(ctx, func(limited context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(limited, a, c.Job)
		if err != nil {
			return err
		}
		return c.KeepSteps(ctx, link, a, []*job.Record{rec}, func(ctx context.Context) error {
			patience := follow.NewPatience(ctx, c.Timeout, cli.Waiting)
			defer patience.End()
			s, err := follow.StopJob(patience, link, rec)
			if err != nil {
				return err
			}
			if s.BudgetSpent {
				fmt.Fprintln(cli.Out, watch.NoBudget(c.Job))
				return nil
			}
			fmt.Fprintf(cli.Out, "job %q is %s at step %d of %d; resume with: tributary resume %s\n", c.Job, s.State, s.Step, s.Steps, c.Job)
			return nil
		})
	})
}
