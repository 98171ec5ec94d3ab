package ctl

import (
	"context"
	"fmt"

	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/watch"
	"tributary/job"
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
	if run, job := onReplacement(&c.ClusterFlags, c.Job); run != nil {
		c.Job = job
		return c.stopWaiting(ctx, run)
	}
	q := query{job: &c.Job}
	if c.WaitIsExplicit() && !localrun.IsPath(c.Job) {
		q.instead = startAgain
	}
	at, err := locate(&c.ClusterFlags, q)
	if err != nil {
		return err
	}
	reported, stands := at.absence(&c.ClusterFlags).Status(c.Job)
	switch {
	case at.ended != nil, stands && c.Force, lacksStore(reported, stands):
		return c.stopWaiting(ctx, at.folder(&c.ClusterFlags))
	case at.active != nil:
		return c.stopRun(ctx, at.active)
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
	if err != nil && run.Active() {
		return err
	}
	if err := run.RequestEnd(localrun.EndIfWaiting); err != nil { // Signals may have stopped the job just before.
		return err
	}
	if err != nil {
		return c.reportEnded(ctx, run)
	}
	c.printForRun(&s)
	return nil
}

// stopWaiting ends the launchers of a list that wait for absent machines, if there are any, and reports on the job.
func (c *StopCmd) stopWaiting(ctx context.Context, run *localrun.Run) error {
	if !run.HasLaunchers() {
		return c.reportEnded(ctx, run)
	}
	absence := run.Absence()
	// Servers that are up may have steps that no checkpoint has, whichever machine the command runs on.
	if s, stands := absence.Status(c.Job); stands && s.State != watch.Stopped && len(absence.Servers) > 0 && !c.Force {
		return fmt.Errorf("job %q cannot take a checkpoint, because it needs %s; to end its launchers and discard the steps since its latest one, add --force",
			c.Job, s.WaitingFor.Text)
	}
	limited, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	if err := run.EndLaunchers(limited); err != nil {
		return fmt.Errorf("the launcher in %s has not ended: %w; end it and the other launchers with Ctrl-C or SIGTERM", run.Dir, err)
	}
	line := fmt.Sprintf("the launchers of job %q have ended", c.Job)
	if h, err := run.History(c.Job); err == nil { // A replacement may have no record of the job.
		line += fmt.Sprintf(", and its checkpoint is at step %d of %d", h.Step(), h.Record.Spec.StepCount())
	}
	fmt.Fprintln(cli.Out, line+"; the command that started the run resumes it")
	return nil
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
