package up

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/cmd/internal/local/trials"
	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// follow shows the job's progress until the job has ended, and then saves its model. If ctx ends, it stops the job
// first.
func (u *Runner) follow(ctx context.Context, parts *proc.Supervisor) error {
	begin := time.Now()
	tick := time.NewTicker(follow.PollInterval)
	defer tick.Stop()
	lost := 0                 // the number of workers that have exited with an error
	var idle <-chan time.Time // a timer that starts when all workers have exited with an error
	look := follow.NewPoller(u.link, u.rec)
	unread := u.spec.Search.RunsCommand() // The user has not yet been told how trial output is parsed.
	for {
		s := look.Status(context.WithoutCancel(ctx)) // A signal must not cancel the query.
		if unread {
			text, err := trials.FirstReading(u.trialsDir(), u.spec.Search.Parallel)
			if err != nil {
				return err
			}
			if unread = text == ""; !unread {
				u.show.Printf("%s", text)
			}
		}
		u.show.Status(&s)
		if s.Age > follow.Silence.Seconds() {
			return fmt.Errorf("gave up after %v: waiting for %s", follow.Silence, s.WaitingFor)
		}
		if s.Ended() {
			return u.ended(&s, time.Since(begin))
		}
		select {
		case <-tick.C:
		case x := <-parts.Failed:
			u.show.Printf("%v", x.Err)
			if x.Worker {
				lost++ // The other workers take over its ranks.
			}
			if lost == u.spec.Workers && idle == nil {
				idle = time.After(follow.Grace)
			}
		case <-idle:
			return fmt.Errorf("all workers ended with an error; the latest checkpoint is at step %d: after fixing the cause, resume with: %s", s.Checkpoint, u.again())
		case <-ctx.Done():
			// A search's trials may take hours, so end the workers after a short wait. The job then stops without
			// completing its current step.
			if u.spec.IsSearch() {
				defer time.AfterFunc(follow.LastTrials, parts.Dismiss).Stop()
			}
			return u.stop(&s, begin)
		}
	}
}

// again returns the command that resumes this run.
func (u *Runner) again() string {
	return "tributary up --resume " + shell.Quote(u.dir) + follow.CommandSuffix(u.spec)
}

// status queries the job's status. It has its own context, because a signal must not cancel the query.
func (u *Runner) status() (watch.Status, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return admin.StatusOf(ctx, u.link.NATS(), u.rec)
}

// mayHaveBegun reports whether the job may have begun to train. It is false only if the store says that it has not.
func (u *Runner) mayHaveBegun() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	auth, err := u.link.Authority(ctx)
	if err != nil {
		return true
	}
	decided, err := admin.ReadDecided(ctx, auth, u.rec.Name, ledger.State{})
	return err != nil || decided.Sum().Timeline > 0
}

// stop stops the job with a checkpoint and saves its model. The job may have begun since the status s was polled.
func (u *Runner) stop(s *watch.Status, begin time.Time) error {
	if s.Timeline == 0 && !u.mayHaveBegun() {
		return context.Canceled
	}
	u.show.Printf("stopping at the next step; a second Ctrl-C aborts")
	ctx := follow.NewPatience(context.Background(), 30*time.Second, u.show.Wait)
	defer ctx.End()
	end, err := follow.StopJob(ctx, u.link, u.rec)
	if err != nil {
		return fmt.Errorf("%w; the latest checkpoint is at step %d: resume from it with: %s", err, s.Checkpoint, u.again())
	}
	if err := u.ended(&end, time.Since(begin)); err != nil || end.State != "stopped" {
		return err
	}
	return cli.ErrStopped
}

// model fetches the final model of the ended job from the servers. While the last checkpoint is unavailable, it waits
// and prints what the job is waiting for.
func (u *Runner) model() (*results.Model, error) {
	ctx, cancel := context.WithTimeout(context.Background(), follow.Silence)
	defer cancel()
	var o *results.Model
	done := make(chan error, 1)
	go func() { // The goroutine ends with ctx at the latest, and model waits for it.
		var err error
		o, err = results.Fetch(ctx, u.link, u.pipe, u.task)
		done <- err
	}()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			return o, err
		case <-tick.C:
			if s, err := u.status(); err == nil && s.WaitingFor != nil {
				u.show.Wait("waiting for " + s.WaitingFor.String())
			}
		}
	}
}

// ended saves the model and reports how the job ended.
func (u *Runner) ended(s *watch.Status, took time.Duration) error {
	u.show.Done(s)
	if s.State == "halted" {
		return errors.Join(fmt.Errorf("the job halted: %s; its latest checkpoint is at step %d: after fixing the cause, resume with: %s", s.Reason, s.Checkpoint, u.again()), u.ranAway())
	}
	o, err := u.model()
	if err != nil {
		return err
	}
	if u.spec.IsSearch() {
		return u.searched(s, o, took)
	}
	metrics, model := filepath.Join(u.dir, rundir.MetricsFile), filepath.Join(u.dir, rundir.ModelFile)
	err = rundir.SaveModelWithPrivacy(model, u.pipe.Layout, o.Params, u.rec, o.Privacy)
	err = errors.Join(err, o.SaveCurves(filepath.Join(u.dir, rundir.CurvesFile), metrics), o.SaveSummary(filepath.Join(u.dir, rundir.SummaryFile), s, took))
	if err != nil {
		return err
	}
	u.result = o
	u.log.Info("ended", "state", s.State, "step", o.Step, o.Measures[0].Name, o.Measures[0].Value, "took", took)
	u.show.Printf("%s after %d of %d %ss in %.1f s", s.State, o.Step, s.Steps, u.show.Unit, took.Seconds())
	u.show.Printf("%s", results.MeasuresLine(o.Measures, u.task.Tried()))
	for _, line := range results.Remarks(u.task, o.Measures, o.Baseline) {
		u.show.Printf("%s", line)
	}
	if err := errors.Join(u.solved(o), u.curvatures(o)); err != nil {
		return err
	}
	if o.Privacy != nil {
		u.show.Printf("privacy        %v", o.Privacy)
	}
	u.show.Printf("model          %s", model)
	u.show.Printf("metrics        %s", metrics)
	if rounds := filepath.Join(u.dir, watch.RoundsFile); rundir.Exists(rounds) { // Servers write none if every round has all clients.
		u.show.Printf("rounds         %s", rounds)
	}
	u.show.Printf("curves         %s", filepath.Join(u.dir, rundir.CurvesFile))
	u.show.Printf("digest         %s", checkpoint.Digest(o.Params))
	if o.Privacy != nil && s.State == watch.Stopped && o.Privacy.Rounds >= u.pipe.Privacy.MaxRounds {
		u.show.Printf("reason         %s", s.Reason)
	} else if s.State == "stopped" {
		u.show.Printf("resume with    %s", u.again())
	}
	return nil
}
