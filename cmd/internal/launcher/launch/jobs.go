package launch

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/base/shell"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// storedJob is a job and its state in the coordination store. A coordinator that has just started may know less.
type storedJob struct {
	rec   *job.Record
	state ledger.State
	step  uint64 // number of updates in the latest checkpoint; not set by askDefaultJob
}

// jobs returns all jobs if this command started the cluster. If it joined one, jobs returns only l.cmd.Job, and those
// of the further names that its credentials can read.
func (l *launcher) jobs(ctx context.Context, further ...string) ([]storedJob, error) {
	if l.cluster.auth == nil {
		return l.askDefaultJob(ctx)
	}
	recs, err := admin.Jobs(ctx, l.cluster.auth)
	if err != nil {
		return nil, err
	}
	var jobs []storedJob
	for _, rec := range recs {
		if l.cmd.joins() && rec.Name != l.cmd.Job && !slices.Contains(further, rec.Name) {
			continue
		}
		j, err := l.storedJobOf(ctx, rec)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, j)
	}
	return jobs, nil
}

func (l *launcher) storedJobOf(ctx context.Context, rec *job.Record) (storedJob, error) {
	h, err := localrun.ReadHistory(ctx, l.cluster.auth, rec)
	if err != nil {
		return storedJob{}, err
	}
	return storedJob{rec, h.State, h.Step()}, nil
}

// askDefaultJob reads the job l.cmd.Job from its coordinator, because a worker's credentials cannot read the store.
func (l *launcher) askDefaultJob(ctx context.Context) ([]storedJob, error) {
	reader := client.Reader{Data: l.cluster.link.Data, Control: l.cluster.link.Control}
	if err := l.cmd.CredsFile().CheckWorker(l.cmd.Job, ""); err != nil {
		return nil, err
	}
	rec, err := reader.Record(ctx, l.cmd.Job)
	if err != nil {
		return nil, err
	}
	state, err := reader.State(ctx, rec.Name)
	return []storedJob{{rec: rec, state: state}}, err
}

// stateOf returns the state of a job, with any credentials.
func (l *launcher) stateOf(ctx context.Context, name string) (ledger.State, error) {
	if l.cluster.auth == nil {
		reader := client.Reader{Data: l.cluster.link.Data, Control: l.cluster.link.Control}
		return reader.State(ctx, name)
	}
	rec, err := admin.Job(ctx, l.cluster.auth, name)
	if err != nil {
		return ledger.State{}, err
	}
	h, err := localrun.ReadHistory(ctx, l.cluster.auth, rec)
	if err != nil {
		return ledger.State{}, err
	}
	return h.State, nil
}

// trainingIsOver reports whether the scripts' jobs have finished or halted, so that a restarted process would find no work.
func (l *launcher) trainingIsOver(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	jobs, err := l.jobs(ctx)
	return err == nil && len(jobs) > 0 && !slices.ContainsFunc(jobs, func(j storedJob) bool { return !j.state.Finished && !j.state.Halted })
}

// noneJoined reports whether the scripts have ended without using a job. Python scripts say in their journals that
// they connect. Other programs do not, so for them it reports true only if the run's own cluster has no job.
func (l *launcher) noneJoined(ctx context.Context) bool {
	if l.connected.Load() {
		return false
	}
	if filepath.Ext(l.cmd.Script[0]) == ".py" {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	jobs, err := l.jobs(ctx)
	return err == nil && len(jobs) == 0 && !l.cmd.joins()
}

// resumeJobs resumes the jobs that an earlier run in the folder has not finished.
func (l *launcher) resumeJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	jobs, err := l.jobs(ctx)
	if err != nil {
		return err
	}
	l.cluster.finished = map[string]uint64{}
	for _, j := range jobs {
		if j.state.Finished {
			l.cluster.finished[j.rec.Name] = j.rec.Spec.StepCount()
		} else if j.state.Uncounted {
			return errors.New(watch.Uncounted(j.rec.Name, j.state.Spent.Charged(), "tributary resume "+shell.Quote(l.cmd.folder().PathOf(j.rec.Name))))
		} else if err := l.resumeJob(ctx, j); err != nil && ctx.Err() == context.Canceled {
			return ctx.Err()
		} else if err != nil {
			return fmt.Errorf("job %q in %s does not resume: %w; --fresh starts over", j.rec.Name, l.cmd.Dir, err)
		}
	}
	return nil
}

func (l *launcher) resumeJob(ctx context.Context, j storedJob) error {
	// Leave a job halted if its embedding tables are full, because it would halt again. The job resumes when the script
	// sets a larger embedding_memory.
	if j.state.Halted && protocol.Full(&j.state) {
		return nil
	}
	servers, ended := l.cluster.servers, j.state.Stopped || j.state.Halted
	if j.state.Timeline == 0 { // The job has not begun training, so it has no checkpoint.
		if ended {
			return admin.Restart(ctx, l.cluster.auth, j.rec)
		}
		return nil
	}
	s, err := servers.Status(ctx, j.rec)
	for ; err != nil || s.Decisions == 0; s, err = servers.Status(ctx, j.rec) { // until the coordinator has read the store
		if !admin.Sleep(ctx, 10*time.Millisecond) {
			return errors.Join(err, ctx.Err())
		}
	}
	fresh := "; --fresh starts over"
	if l.cmd.joins() {
		fresh = ""
	}
	l.out.say("resuming job %q from its checkpoint at %s %d of %d%s", j.rec.Name, jobflags.StepUnit(j.rec.Spec), s.Checkpoint, s.Steps, fresh)
	if ended { // Only a stopped or halted job needs this command. A job whose server was killed resumes by itself.
		err = servers.Resume(ctx, j.rec, "")
	}
	return err
}

// stopSynchronousJobs stops the running jobs that have live workers, except DiLoCo jobs, and reports whether it stopped
// any. It ignores errors, because stopJobs tries again and reports them.
func (l *launcher) stopSynchronousJobs(ctx context.Context) (stopped bool) {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	jobs, _ := l.jobs(ctx)
	for _, j := range jobs {
		if j.state.Finished || j.state.Halted || j.rec.Spec.HasFragments() {
			continue
		}
		var s watch.Status
		if l.cluster.servers.command(ctx, j.rec, "status", &s) == nil && s.Live() > 0 {
			_, err := stopJob(ctx, l.cluster.servers, j.rec)
			stopped = stopped || err == nil
		}
	}
	return stopped
}

// stopJobs stops running jobs at a checkpoint, so that the server's exit loses no step, and prints how each job ended.
func (l *launcher) stopJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	jobs, err := l.jobs(ctx)
	for _, j := range jobs {
		name, steps := j.rec.Name, j.rec.Spec.StepCount()
		unit := jobflags.StepUnit(j.rec.Spec)
		s := watch.Status{State: watch.Finished, Step: j.step, Skipped: j.state.Skipped}
		if !j.state.Finished {
			var stopErr error
			if s, stopErr = l.endJob(ctx, j.rec); stopErr != nil {
				err = errors.Join(err, stopErr)
				continue
			}
		}
		if s.Skipped > 0 {
			l.out.say("job %q: %s", name, protocol.SkippedWarning(s.Skipped))
		}
		switch {
		case s.State == watch.Halted:
			err = errors.Join(err, fmt.Errorf("%w%s", haltedError(name, &s), l.requests().Advice(ctx, name)))
		case l.cmd.EOF:
		case s.State == watch.Stopped:
			l.sayStopped(j.rec, &s)
		case l.cluster.finished[name] != steps: // If the job finished in an earlier run, the script has said so.
			l.out.say("job %q finished after %d %ss", name, s.Step, unit)
		}
	}
	return err
}

func (l *launcher) sayStopped(rec *job.Record, s *watch.Status) {
	saved := ", with a checkpoint"
	if s.Step == 0 {
		saved = ""
	}
	l.out.say("job %q stopped at %s %d of %d%s; the same command resumes it", rec.Name, jobflags.StepUnit(rec.Spec), s.Step, s.Steps, saved)
}

// haltedError returns an error that says why a job has halted, and how to resume the job after `tributary run` exits.
func haltedError(name string, s *watch.Status) error {
	reason, fix := s.Reason, "after fixing the cause"
	if e := s.Embeddings; e != nil && e.Used > 1 { // Replace s.Reason: the command it suggests needs a running cluster.
		reason = fmt.Sprintf("the embedding tables are full (%v), and all steps are saved", e)
		fix = fmt.Sprintf(`with settings={"embedding_memory": "%dMiB"} in the script`, measure.LargerMiB(e.Limit, e.Needed()))
	}
	return fmt.Errorf("job %q halted: %s; %s, the same command resumes it from step %d", name, reason, fix, s.Checkpoint)
}

// endJob stops a job and returns its status. A failed stop is no error if the job has meanwhile ended by itself.
func (l *launcher) endJob(ctx context.Context, rec *job.Record) (watch.Status, error) {
	s, err := stopJob(ctx, l.cluster.servers, rec)
	if err != nil {
		if now, statusErr := l.cluster.servers.Status(ctx, rec); statusErr == nil && now.Ended() {
			return now, nil
		}
	}
	return s, err
}
