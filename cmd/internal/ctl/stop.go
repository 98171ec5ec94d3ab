package ctl

import (
	"context"
	"fmt"
	"time"

	"tributary/cluster/authority"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/localrun"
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
	c.Timeout = max(c.Timeout, 30*time.Second)
	run := findActiveRun(&c.Broker, c.Job)
	if run != nil {
		return c.stopRun(ctx, run)
	}
	s, err := c.stop(ctx)
	if err == nil {
		c.print(&s, fmt.Sprintf("job %q is %s at step %d of %d; resume with: tributary resume %s", c.Job, s.State, s.Step, s.Steps, c.Job))
	}
	return err
}

// stopRun stops the job of a launcher. The launcher may exit with its broker before this command has seen the stop, in
// which case the run's folder shows the result.
func (c *StopCmd) stopRun(ctx context.Context, run *localrun.Run) error {
	if err := connectTo(run, &c.Broker); err != nil {
		return err
	}
	active, cancel := run.WhileActive(ctx)
	defer cancel()
	s, err := c.stop(active)
	if err != nil && run.Active() {
		return err
	}
	if err != nil {
		saved, err := run.Open(ctx, c.Job)
		if err != nil {
			return err
		}
		s = saved.Status()
	}
	c.print(&s, fmt.Sprintf("job %q is %s at step %d of %d; the command that started the run resumes it", c.Job, s.State, s.Step, s.Steps))
	return nil
}

func (c *StopCmd) stop(ctx context.Context) (s watch.Status, err error) {
	err = c.WithCluster(ctx, func(limited context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(limited, a, c.Job)
		if err != nil {
			return err
		}
		return c.KeepSteps(ctx, link, a, []*job.Record{rec}, func(ctx context.Context) error {
			patience := follow.NewPatience(ctx, c.Timeout, cli.Waiting)
			defer patience.End()
			s, err = follow.StopJob(patience, link, rec)
			return err
		})
	})
	return s, err
}

// print prints how the job resumes, unless its privacy budget rules that out.
func (c *StopCmd) print(s *watch.Status, line string) {
	if s.BudgetSpent {
		line = watch.NoBudget(c.Job)
	}
	fmt.Fprintln(cli.Out, line)
}
