package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/core/watch"
	"tributary/internal/server/coord"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/measure"
)

// ResumeCmd is the command `resume`, which continues a stopped, halted or extended job from a checkpoint.
type ResumeCmd struct {
	Job    string   `arg:"" help:"Name of the job, or the folder of its run."`
	From   string   `help:"Return to the checkpoint at this step, or to the start, also when the latest one cannot be read. Later ones are kept in the folder left-behind." placeholder:"STEP|start"`
	Set    []string `help:"Change a field first (the command fields says which can change); steps=N makes a job longer, also one that has finished." sep:"none" placeholder:"KEY=VALUE"`
	Shards *int     `help:"Continue with this many shards; a running job is resharded and keeps its workers." placeholder:"N"`
	follow.SpentFlag
	follow.ForceFlag
	follow.ClusterFlags
}

// Run asks the coordinator to resume.
func (c *ResumeCmd) Run(ctx context.Context) error {
	if at, err := locate(&c.ClusterFlags, c.query()); err != nil {
		return err
	} else if at.ended != nil {
		return c.request(at.ended)
	}
	if len(c.Set) > 0 || c.Shards != nil || c.Force {
		c.RaiseTimeout(30 * time.Second) // The servers must restart the job's shards and coordinator.
	}
	return c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(ctx, a, c.Job)
		if err == nil && c.SpentRounds != nil {
			err = recovery.ClusterAt(link, a).Charge(ctx, rec, *c.SpentRounds)
		}
		if err != nil {
			return err
		}
		var s watch.Status
		if err := admin.Command(ctx, link.NATS(), rec, "status", "", &s); err != nil {
			return err
		}
		shards, err := c.shards(rec, &s)
		if err != nil {
			return fmt.Errorf("--shards %d: %w", *c.Shards, err)
		}
		if c.givesUp(&s) {
			return c.giveUp(ctx, a, rec)
		}
		if s.BudgetSpent && s.Ended() && s.State != watch.Halted && s.WaitingFor == nil && shards == 0 {
			return errors.New(watch.NoBudget(rec.Name))
		}
		if err := c.checkRoom(ctx, a, rec, &s); err != nil {
			return err
		}
		if err := recovery.ClusterAt(link, a).CheckTarget(ctx, rec, c.From); err != nil {
			return err
		}
		unbegun, ran := s.Timeline == 0 && s.Ended(), s.State == watch.Running
		if len(c.Set) > 0 {
			if rec, err = c.amend(ctx, link, a, rec); err == nil && shards > 0 {
				s, err = admin.ResumeOn(ctx, link.NATS(), rec, shards, "")
			}
		} else if unbegun {
			err = admin.Restart(ctx, a, rec)
		} else if s, err = c.resume(ctx, link, a, rec, shards); err != nil && c.From == "" && s.State == watch.Finished && !errors.Is(err, admin.ErrPending) {
			err = errors.New(finished(&s, rec))
		}
		switch {
		case errors.Is(err, admin.ErrPending):
			fmt.Fprintf(cli.Out, "job %q waits for %s first\n", c.Job, follow.OrNothing(s.WaitingFor.String()))
		case err != nil:
			return err
		case shards > 0:
			if fmt.Fprintf(cli.Out, "job %q has %s\n", c.Job, shardsBy(&s)); ran && c.From == "" {
				return nil
			}
		}
		where := "its latest checkpoint"
		if c.From != "" {
			where = "step " + c.From
		}
		if c.From == coord.FromStart || unbegun {
			where = "the start"
		}
		fmt.Fprintf(cli.Out, "job %q resumes from %s; %s\n", c.Job, where, c.WorkersHint(rec))
		return nil
	})
}

// checkRoom returns an error if the job has halted because its embedding tables are full, and would halt again at once.
func (c *ResumeCmd) checkRoom(ctx context.Context, a authority.Authority, rec *job.Record, s *watch.Status) error {
	if s.State != watch.Halted || !rec.Spec.HasTables() || c.From != "" { // An earlier checkpoint has fewer rows.
		return nil
	}
	pipe, err := plan.Compile(rec)
	if err != nil || !pipe.IsFullReason(s.Reason) {
		return err
	}
	now := rec
	if len(c.Set) > 0 {
		if now, err = c.changed(ctx, a, rec); err != nil {
			return err
		}
	}
	var needed int64
	if s.Embeddings != nil {
		needed = s.Embeddings.Needed()
	}
	limit, wanted := rec.Spec.TableMemory(), now.Spec.TableMemory()
	if wanted > limit && int64(wanted) >= needed || now.Spec.StepCount() <= s.Step {
		return nil
	}
	return fmt.Errorf("job %q would halt again, because its embedding tables are full at an embedding_memory of %v: continue with tributary resume %s --set embedding_memory=%dMiB",
		rec.Name, wanted, shell.Quote(rec.Name), measure.LargerMiB(int64(limit), needed))
}

// resume resumes the job, and reshards it if shards is not 0. Unless --from asks for a rollback, it uses
// [follow.ForceFlag.KeepSteps] to guard against losing steps.
func (c *ResumeCmd) resume(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record, shards int) (s watch.Status, err error) {
	var kept []*job.Record
	if c.From == "" {
		kept = append(kept, rec)
	}
	err = c.KeepSteps(ctx, link, a, kept, func(ctx context.Context) (err error) {
		s, err = admin.ResumeOn(ctx, link.NATS(), rec, shards, c.From)
		return err
	})
	return s, err
}

// shards returns the number that --shards asks for, or 0 without that flag.
func (c *ResumeCmd) shards(rec *job.Record, s *watch.Status) (int, error) {
	if c.Shards == nil {
		return 0, nil
	}
	if s.Timeline == 0 {
		return 0, errors.New("the job has not begun: stop it, and submit it again with --set shards=N")
	}
	pipe, err := plan.Compile(rec)
	if err != nil {
		return 0, err
	}
	return *c.Shards, admin.CheckShards(pipe, *c.Shards)
}

// givesUp reports whether Run must only store a new timeouts.replace (how long the job waits for a missing server).
// That is so if the command changes nothing else, and the job is waiting for a server or has finished.
func (c *ResumeCmd) givesUp(s *watch.Status) bool {
	waits := !s.Ended() && s.WaitingFor != nil && s.WaitingFor.Kind == watch.ForServer
	return (waits || s.State == watch.Finished) && len(c.Set) == 1 && strings.HasPrefix(c.Set[0], "timeouts.replace=") && c.From == "" && c.Shards == nil
}

// giveUp stores a new timeouts.replace in the job's record, so that the job stops waiting for a missing server. The
// other servers then restart the job's shards and its coordinator from the latest checkpoint.
func (c *ResumeCmd) giveUp(ctx context.Context, a authority.Authority, rec *job.Record) error {
	now, err := c.changed(ctx, a, rec)
	if err != nil {
		return err
	}
	if _, _, err := admin.Amend(ctx, a, now); err != nil {
		return jobflags.PrefixError("--set", err)
	}
	fmt.Fprintf(cli.Out, "job %q has timeouts.replace %v; see tributary status %[1]s\n", rec.Name, time.Duration(now.Spec.Timeouts.Replace))
	return nil
}

// changed returns the job's record with the changes of --set.
func (c *ResumeCmd) changed(ctx context.Context, a authority.Authority, rec *job.Record) (*job.Record, error) {
	now, err := admin.Job(ctx, a, rec.Name) // This reads a separate copy, which can be modified.
	if err != nil {
		return nil, err
	}
	if err := jobfile.Apply(now.Spec, c.Set...); err != nil {
		return nil, err
	}
	if err := rundir.ReadRoster(now.Spec); err != nil {
		return nil, jobflags.PrefixError("--set", err)
	}
	now.Spec.FollowRoster(rec.Spec)
	if err := cmp.Or(now.Spec.Validate(), rec.Spec.CheckAmendment(now.Spec)); err != nil {
		return nil, jobflags.PrefixError("--set", err)
	}
	if err := checkRates(rec.Spec, now.Spec); err != nil {
		return nil, jobflags.PrefixError("--set", err)
	}
	now.Spec = now.Spec.KeepingRanks(rec.Spec)
	return now, nil
}

// checkRates returns an error if the change from was to now concerns a rate or a schedule that the job does not use.
func checkRates(was, now *job.Spec) error {
	if !jobflags.ScriptSetsRates(was) {
		return nil
	}
	for _, change := range was.Changes(now) {
		if path := change.Path(); strings.HasPrefix(path, "optimizer.") {
			return fmt.Errorf("%s: the optimizer of job %q runs in the workers, with rates of its own: change them in the script", path, was.Name)
		}
	}
	return nil
}

// amend applies --set to the job and resumes it.
func (c *ResumeCmd) amend(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record) (*job.Record, error) {
	s, err := admin.StatusOf(ctx, link.NATS(), rec)
	if err != nil {
		return nil, err
	}
	if !s.Ended() {
		return nil, fmt.Errorf("job %q is %s, and must be stopped before it can change: tributary stop %s", rec.Name, s.State, rec.Name)
	}
	now, err := c.changed(ctx, a, rec)
	if err != nil {
		return nil, err
	}
	if s.State == watch.Finished && c.From == "" && now.Spec.StepCount() <= s.Steps {
		if rec.Spec.IsSearch() {
			return nil, errors.New(finished(&s, rec))
		}
		return nil, fmt.Errorf("job %q has made all its %d %ss: want more, as in --set %s=%d", rec.Name, s.Step, jobflags.StepUnit(rec.Spec), rec.Spec.StepsField(), 2*s.Steps)
	}
	if s.Timeline == 0 { // The job has never begun.
		return now, admin.Restart(ctx, a, now)
	}
	if warning := now.Spec.RosterWarning(rec.Spec); warning != "" {
		fmt.Fprintln(cli.Out, "warning:", warning)
	}
	made, was, err := admin.AmendWith(ctx, a, now, admin.AmendOptions{From: c.From})
	if err != nil {
		return nil, jobflags.PrefixError("--set", err)
	}
	if now, err = admin.Job(ctx, a, rec.Name); err != nil {
		return nil, err
	}
	if was != nil {
		pipe, err := plan.Compile(now)
		if err != nil {
			return nil, err
		}
		if was.StepCount() != now.Spec.StepCount() {
			fmt.Fprintln(cli.Out, jobflags.DescribeLonger(was, pipe, made))
		}
		for _, text := range jobflags.IntervalWarnings(was, pipe) {
			fmt.Fprintln(cli.Out, "warning:", text)
		}
	}
	return now, admin.Continue(ctx, link.NATS(), now, c.From)
}

// sayStands prints the status of a job that already exists and has begun. It reports whether it printed anything.
func sayStands(ctx context.Context, w io.Writer, link *cli.Link, rec *job.Record) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	s, err := admin.StatusOf(ctx, link.NATS(), rec)
	switch {
	case err != nil || s.State == watch.Waiting:
		return false
	case s.State == watch.Finished:
		fmt.Fprintln(w, finished(&s, rec))
	case s.State == watch.Stopped && s.BudgetSpent:
		fmt.Fprintln(w, watch.NoBudget(rec.Name))
	case s.Ended():
		fmt.Fprintf(w, "job %q was submitted before and is %s at step %d of %d; resume with: tributary resume %s\n", rec.Name, s.State, s.Step, s.Steps, shell.Quote(rec.Name))
	default:
		fmt.Fprintf(w, "job %q was submitted before and is %s, at step %d of %d\n", rec.Name, s.State, s.Step, s.Steps)
	}
	return true
}

// finished returns a message that says that the job has finished, and what the user can do with it.
func finished(s *watch.Status, rec *job.Record) string {
	name := shell.Quote(rec.Name)
	// privacy.noise 0 means that the noise is chosen automatically, so that the planned rounds use the whole budget.
	if s.BudgetSpent || rec.Spec.IsPrivate() && rec.Spec.Privacy.Noise == 0 {
		return fmt.Sprintf("job %q has finished after %d rounds; %s", rec.Name, s.Step, watch.NoBudget(rec.Name))
	}
	if rec.Spec.IsSearch() {
		return fmt.Sprintf("job %q has finished. Save its trials and the best job: tributary model %s. %s", rec.Name, name, jobflags.MoreTrials)
	}
	return fmt.Sprintf("job %q has finished after %d %ss. Save its model: tributary model %s; make it longer: tributary resume %s --set %s=%d; run it again: tributary resume %s --from start",
		rec.Name, s.Step, jobflags.StepUnit(rec.Spec), name, name, rec.Spec.StepsField(), 2*s.Steps, name)
}
