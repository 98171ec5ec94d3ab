package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/coord"
	"tributary/cmd/internal/cli"
	"tributary/internal/shell"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/ledger"
	"tributary/watch"
)

// resume goes on with the run in a folder. One that has finished stays as it is,
// unless it is made longer.
func (c *upCmd) resume(ctx context.Context) error {
	if c.File != "" || c.Data != "" || c.Dir != "" || c.Seeds > 1 {
		return errors.New("--resume takes the job from its folder: leave out the job file, --data, --dir and --seeds")
	}
	if exists(filepath.Join(c.Resume, watch.RoundsFile)) && !exists(filepath.Join(c.Resume, logFile)) {
		return fmt.Errorf("--resume: %s is a simulation: resume with ps simulate --resume %s", c.Resume, shell.Quote(c.Resume))
	}
	file := filepath.Join(c.Resume, jobFile)
	was, err := (&jobFlags{File: file, saved: true}).load()
	if err != nil {
		return err
	}
	spec, err := (&jobFlags{File: file, saved: true, Set: c.Set}).load()
	if err != nil {
		return err
	}
	if c.Print {
		return printJob(spec)
	}
	if err := was.GoOnAs(spec); err != nil {
		return named("--resume", err)
	}
	if s := readSummary(c.Resume); c.From == "" && s.State == "finished" && s.Step == spec.StepCount() {
		if spec.IsSearch() {
			fmt.Printf("%s has finished: its trials are in %s. %s\n", c.Resume, trialsFile, moreTrials)
			return nil
		}
		fmt.Printf("%s has finished after %d steps%s\n", c.Resume, s.Step, with(s.measured()))
		fmt.Fprintf(cli.Out, "make it longer  ps up --resume %s --set %s=%d\n", shell.Quote(c.Resume), spec.StepsField(), 2*s.Step)
		return nil
	}
	if c.Resume, err = filepath.Abs(c.Resume); err != nil {
		return err
	}
	leave, err := enterWorkdir(c.Resume, spec)
	if err != nil {
		return err
	}
	defer leave()
	u, err := c.prepare(spec)
	if err != nil {
		return err
	}
	u.dir = c.Resume
	return u.whole(ctx)
}

// readSummary reads what the last end of a run left behind. It is empty if there is
// none, or no model beside it.
func readSummary(dir string) (s summary) {
	b, err := os.ReadFile(filepath.Join(dir, summaryFile))
	if err == nil {
		_, err = os.Stat(filepath.Join(dir, modelFile))
	}
	if err != nil || json.Unmarshal(b, &s) != nil {
		return summary{}
	}
	return s
}

// amend brings the job's record in line with the job file and --set, while no
// server of the run is up.
func (u *up) amend(ctx context.Context, auth authority.Authority) error {
	made, was, err := admin.Amend(ctx, auth, u.rec)
	if errors.Is(err, admin.ErrNoJob) { // it ended before it was submitted
		return nil
	}
	if err != nil || was == nil {
		return err
	}
	b, err := jobfile.Marshal(u.spec)
	if err == nil {
		err = checkpoint.WriteFile(filepath.Join(u.dir, jobFile), b)
	}
	if err != nil {
		return err
	}
	if n := u.spec.StepCount(); n != was.StepCount() {
		u.show.say("%s", longer(was, u.pipe, made))
	}
	return nil
}

// longer says that a job has another number of steps, and compares the rates of the next
// update before and after that.
func longer(was *job.Spec, now *plan.Pipeline, made uint64) string {
	before, err := was.NewSchedule()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %ss in place of %d, which the schedule of the rate spans, too: after %d it goes on with %.3g, where it was %.3g",
		now.Spec.StepCount(), unit(now.Spec), was.StepCount(), made, now.LR(made+1), before(max(made, 1)))
}

// awaitsStart reports whether the run ended before its job began, which then needs nothing but
// its workers. The store knows: a coordinator says the same until it has read the decisions.
func (u *up) awaitsStart(ctx context.Context, auth authority.Authority) (bool, error) {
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

// goOn resumes a job that was stopped, or any from where --from says. One that was
// killed continues by itself.
func (u *up) goOn(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	from := u.cmd.From
	for asked, since := false, uint64(0); ; { // since: how many decisions there were when it was asked
		s, err := admin.StatusOf(ctx, u.link.NATS(), u.rec)
		switch {
		case err != nil:
		case (s.State == "running" || s.State == "finished") && (from == "" || asked && s.Decisions > since):
			return nil
		case asked && s.State == "halted" && s.Decisions > since:
			return fmt.Errorf("resume: the job halted: %s", s.Reason)
		case !asked && (s.Ended() || from != "" && s.Timeline > 0):
			if err := admin.Resume(ctx, u.link.NATS(), u.rec, from); err != nil {
				return fmt.Errorf("resume: %w", err)
			}
			asked, since = true, s.Decisions
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("resume: the job does not go on: %s", orNothing(s.WaitingFor.String()))
		case <-time.After(50 * time.Millisecond):
		}
	}
}
