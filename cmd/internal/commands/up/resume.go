package up

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/internal/server/coord"
	"tributary/job"
	"tributary/job/jobfile"
)

// restoreOutdated rebuilds the job's entries in the coordination store from its checkpoints, if the store is lost or
// older than the checkpoints, as in a folder that was copied during the run. Call it before the run's servers start.
func (u *Runner) restoreOutdated(ctx context.Context, a authority.Authority) error {
	folders := map[string]string{}
	for _, name := range u.servers() {
		folders[name] = filepath.Join(u.dir, name)
	}
	r, err := cluster.RestoreOutdated(ctx, a, u.rec.Name, folders)
	if r != nil && err == nil {
		u.show.Printf("the run's store was lost, or older than its checkpoints: the job is restored at %s %d", jobflags.StepUnit(r.Job.Spec), r.Step)
	}
	return err
}

// resume resumes the run in a folder. A finished run stays unchanged, unless --set makes it longer.
func (c *Cmd) resume(ctx context.Context) error {
	if c.File != "" || c.Data != "" || c.Label != "" || c.Dir != "" || c.Seeds > 1 {
		return errors.New("--resume takes the job from its folder: leave out the job file, --data, --label, --dir and --seeds")
	}
	if rundir.Exists(filepath.Join(c.Resume, watch.RoundsFile)) && !rundir.Exists(filepath.Join(c.Resume, rundir.LogFile)) {
		return fmt.Errorf("--resume: %s is a simulation: resume with tributary simulate --resume %s", c.Resume, shell.Quote(c.Resume))
	}
	file := filepath.Join(c.Resume, rundir.JobFile)
	was, err := (&jobflags.Flags{File: file, Saved: true}).Load()
	if err != nil {
		return err
	}
	spec, err := (&jobflags.Flags{File: file, Saved: true, Set: c.Set}).Load()
	if err != nil {
		return err
	}
	if spec = spec.KeepingRanks(was); c.Print {
		return jobflags.Print(spec)
	}
	if err := was.CheckAmendment(spec); err != nil {
		return jobflags.PrefixError("--resume", err)
	}
	if s := rundir.ReadSummary(c.Resume); c.From == "" && s.State == "finished" && s.Step == spec.StepCount() {
		if spec.IsSearch() {
			fmt.Printf("%s has finished: its trials are in %s. %s\n", c.Resume, rundir.TrialsFile, jobflags.MoreTrials)
			return nil
		}
		fmt.Printf("%s has finished after %d steps%s\n", c.Resume, s.Step, results.MeasuresClause(s.AllMeasures()))
		fmt.Fprintf(cli.Out, "make it longer  tributary up --resume %s --set %s=%d\n", shell.Quote(c.Resume), spec.StepsField(), 2*s.Step)
		return nil
	}
	if c.Resume, err = filepath.Abs(c.Resume); err != nil {
		return err
	}
	leave, err := rundir.EnterWorkdir(c.Resume, spec)
	if err != nil {
		return err
	}
	defer leave()
	u, err := c.Prepare(spec)
	if err != nil {
		return err
	}
	u.dir = c.Resume
	return u.whole(ctx)
}

// amend updates the job's record in the store to match the job file and --set, and saves a changed job to the job file.
// It returns the previous specification, or nil if nothing has changed. Call it before the run's servers start.
func (u *Runner) amend(ctx context.Context, auth authority.Authority) (*job.Spec, error) {
	made, was, err := admin.AmendWith(ctx, auth, u.rec, admin.AmendOptions{Offline: true, From: u.cmd.From})
	if errors.Is(err, admin.ErrNoJob) { // The run ended before its job was submitted.
		return nil, nil
	}
	if err != nil || was == nil {
		return nil, err
	}
	b, err := jobfile.Marshal(u.spec.WithoutSecrets())
	if err == nil {
		err = checkpoint.WriteFile(filepath.Join(u.dir, rundir.JobFile), b)
	}
	if err != nil {
		return nil, err
	}
	if n := u.spec.StepCount(); n != was.StepCount() {
		u.show.Printf("%s", jobflags.DescribeLonger(was, u.pipe, made))
	}
	return was, nil
}

// awaitsStart reports whether the run being resumed exited before its job began. Such a job needs only workers, and no
// resume request. It asks the store, because a coordinator that is still loading reports every job as not yet begun.
func (u *Runner) awaitsStart(ctx context.Context, auth authority.Authority) (bool, error) {
	decided, err := admin.ReadDecided(ctx, auth, u.rec.Name, ledger.State{Keep: u.pipe.Checkpoints})
	if err != nil {
		return false, err
	}
	led := decided.Sum()
	if led.Timeline > 0 || led.Stopped || led.Halted {
		return false, nil
	}
	if from := u.cmd.From; from != "" && from != coord.FromStart {
		return false, fmt.Errorf("--from %s: the run has not begun, and has no checkpoint: leave it out", from)
	}
	return true, nil
}

// charge gives a private job the rounds of --spent-rounds. Without that flag, it refuses to train a restored one.
func (u *Runner) charge(ctx context.Context, auth authority.Authority) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	if rounds := u.cmd.SpentRounds; rounds != nil {
		return recovery.ClusterAt(u.link, auth).Charge(ctx, u.rec, *rounds)
	}
	decided, err := admin.ReadDecided(ctx, auth, u.rec.Name, ledger.State{Keep: u.pipe.Checkpoints})
	if err != nil {
		return err
	}
	if led := decided.Sum(); led.Uncounted && (!led.Finished || u.cmd.From != "") {
		return errors.New(watch.Uncounted(u.rec.Name, led.Spent.Charged(), "tributary up --resume "+shell.Quote(u.dir)))
	}
	return nil
}

// goOn resumes a stopped job or, with --from, rolls any job back to that checkpoint, and waits until the job runs. A
// job whose processes were killed needs no request, because it recovers by itself.
func (u *Runner) goOn(parent context.Context, auth authority.Authority) error {
	ctx := follow.NewPatience(parent, 30*time.Second, u.show.Wait)
	defer ctx.End()
	from := u.cmd.From
	for asked, since := false, uint64(0); ; { // since is the job's decision count when admin.Resume was called.
		s, err := admin.StatusOf(ctx, u.link.NATS(), u.rec)
		switch ctx.Status(&s); {
		case err != nil:
		case (s.State == "running" || s.State == "finished") && (from == "" || asked && s.Decisions > since):
			return nil
		case asked && s.State == "halted" && s.Decisions > since:
			return fmt.Errorf("resume: the job halted: %s", s.Reason)
		case !asked && (s.Ended() || from != "" && s.Timeline > 0):
			if err := recovery.ClusterAt(u.link, auth).CheckTarget(ctx, u.rec, from); err != nil {
				return fmt.Errorf("resume: %w", err)
			}
			if err := admin.Resume(ctx, u.link.NATS(), u.rec, from); err != nil {
				return fmt.Errorf("resume: %w", err)
			}
			asked, since = true, s.Decisions
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("resume: the job makes no progress: %s", follow.OrNothing(s.WaitingFor.String()))
		case <-time.After(50 * time.Millisecond):
		}
	}
}
