package ctl

import (
	"context"
	"fmt"

	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/job"
	"tributary/watch"
)

// StopCmd stops a job.
type StopCmd struct {
	Job string `arg:"" help:"Name of the job, or the folder of its run."`
	follow.ForceFlag
	follow.ClusterFlags `set:"timeout=30s"`
}

// Run asks the coordinator to stop and waits until the checkpoint is recorded.
func (c *StopCmd) Run(ctx context.Context) error {
	if namesStudy(&c.ClusterFlags, c.Job) {
		return stopStudy(c.Job)
	}
	q := query{job: &c.Job}
	if c.WaitIsExplicit() && !localrun.IsPath(c.Job) {
		q.instead = startAgain
	}
	at, err := locate(&c.ClusterFlags, q)
	switch {
	case err != nil:
		return err
	case at.active != nil:
		return c.stopRun(ctx, at.active)
	case at.ended != nil:
		return c.reportEnded(ctx, at.ended)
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
	active, cancel := run.WhileActive(ctx)
	defer cancel()
	s, err := c.stop(active)
	switch {
	case err == nil:
		c.printForRun(&s)
	case !run.Active():
		return c.reportEnded(ctx, run)
	}
	return err
}

// reportEnded prints where the job of a run that has ended stands.
func (c *StopCmd) reportEnded(ctx context.Context, run *localrun.Run) error {
	s, err := run.Status(ctx, c.Job)
	if err == nil {
		c.printForRun(&s)
	}
	return err
}

func (c *StopCmd) printForRun(s *watch.Status) {
	line := fmt.Sprintf("job %q is %s at step %d of %d", c.Job, s.State, s.Step, s.Steps)
	if s.State != watch.Finished {
		line += "; the command that started the run resumes it"
	}
	c.print(s, line)
}

func (c *StopCmd) stop(ctx context.Context) (s watch.Status, err error) {
	err = c.WithCluster(ctx, func(limited context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(limited, a, c.Job)
		if err != nil {
			return explainUnstored(ctx, link, c.Job, err)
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
