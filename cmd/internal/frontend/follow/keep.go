package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
)

// ForceFlag is the flag of the commands that stop or move a running job.
type ForceFlag struct {
	Force bool `help:"If a job cannot write its checkpoint, discard the steps since its latest one."`
}

const (
	// diskPatience is how long a stopping job may wait for a failed disk before it counts as unable to checkpoint.
	// [admin.Drain] gives up on such a disk sooner, so a drain fails with its own, more detailed error.
	diskPatience = 12 * time.Second
	// stallPatience is how long a stopping job may stall for any other reason. It exceeds the time for which the
	// coordinator waits for workers before it stops the job without them.
	stallPatience = 25 * time.Second
)

// KeepSteps runs a command that stops or moves the given jobs, and makes sure that no training step is lost silently.
// If a job cannot write its checkpoint, KeepSteps fails and says how many steps are unsaved, or discards those steps
// with --force. Without --force it also fails if a job was rolled back while the command ran, unless its servers
// had ended before, as when a killed run resumes.
func (f ForceFlag) KeepSteps(ctx context.Context, link *cli.Link, a authority.Authority, recs []*job.Record, command func(context.Context) error) error {
	var jobs []*keptJob
	leases := liveLeases(ctx, a, admin.NATSRequester(link.NATS()))
	for _, rec := range recs {
		led, err := decisions(ctx, a, rec)
		if err == nil && !led.Finished && !led.Halted && (!led.AtStop() || led.Moving) {
			jobs = append(jobs, newKeptJob(rec, led, leases))
		}
	}
	running, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() { // This goroutine polls the jobs' status while the command runs.
		defer close(watched)
		for ok := true; ok; ok = admin.Sleep(running, 2*PollInterval) {
			for _, j := range jobs {
				if s, err := admin.StatusOf(running, link.NATS(), j.rec); err != nil || !j.observe(&s, time.Now()) {
					continue
				}
				if !f.Force {
					cancel(fmt.Errorf("job %q %w: it waits for %s", j.rec.Name, errUnsaved, OrNothing(j.last.WaitingFor.String())))
				} else if admin.AskCoordinator(running, link.NATS(), j.rec, "discard", "", nil) == nil {
					j.since = time.Now()
				}
			}
		}
	}()
	err := command(running)
	cancel(nil)
	<-watched
	if cause := context.Cause(running); errors.Is(cause, errUnsaved) {
		err = cause
	}
	for _, j := range jobs {
		if err != nil && !f.Force && j.stuck() {
			err = fmt.Errorf("%w; job %q has %d steps that are not saved: repair the cause, or discard them with --force", err, j.rec.Name, j.last.Unsaved)
		} else if after, unread := decisions(ctx, a, j.rec); unread == nil {
			// Callers treat ErrPending as success, so it must not be joined with the error about lost steps.
			if lost := j.report(after, f.Force); lost != nil && errors.Is(err, admin.ErrPending) {
				err = lost
			} else {
				err = errors.Join(err, lost)
			}
		} else if err == nil {
			err = fmt.Errorf("job %q may have been rolled back, because its decisions cannot be read: %w", j.rec.Name, unread)
		}
	}
	return err
}

var errUnsaved = errors.New("cannot write its checkpoint")

func decisions(ctx context.Context, a authority.Authority, rec *job.Record) (*ledger.State, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second) // works even if ctx has expired
	defer cancel()
	decided, err := admin.ReadDecided(ctx, a, rec.Name, ledger.State{})
	if err != nil {
		return nil, err
	}
	return decided.Sum(), nil
}

// keptJob is what [ForceFlag.KeepSteps] has seen of a job.
type keptJob struct {
	rec     *job.Record
	before  *ledger.State
	leases  leases // from before the command
	last    watch.Status
	since   time.Time // when the job last made progress
	unsaved uint64    // the steps since its latest checkpoint, as last seen before any rollback
}

// newKeptJob starts to observe a job whose state is led. A job that `tributary restore` has recreated begins with a
// rollback, which the user already knows about. That rollback is counted in advance, so it is not reported as a loss.
func newKeptJob(rec *job.Record, led *ledger.State, leases leases) *keptJob {
	before := *led
	if led.RestoredAt != 0 && slices.Contains(led.Epochs, led.RestoredAt) && !led.Rests() {
		before.Rollbacks++
	}
	return &keptJob{rec: rec, before: &before, leases: leases}
}

// observe records the job's status s, and reports whether the job has been unable to save its steps for too long.
func (j *keptJob) observe(s *watch.Status, now time.Time) bool {
	moved := s.Step != j.last.Step || s.Decisions != j.last.Decisions || !j.stuck()
	if j.last = *s; s.Rollbacks <= j.before.Rollbacks {
		j.unsaved = s.Unsaved
	}
	if moved || !j.stuck() {
		j.since = now
	}
	if w := s.WaitingFor; w != nil && w.Kind == watch.ForCheckpoint {
		return now.Sub(j.since) > diskPatience
	}
	return now.Sub(j.since) > stallPatience
}

// stuck reports whether the job's last status shows it stopping, or moving its shards, with steps that are in no
// checkpoint yet. These waits are normal and do not count: for the broker, for a server, for a second copy of a
// checkpoint, for a healthy disk that is reading or writing a checkpoint, and for replicas to take over from a disk.
func (j *keptJob) stuck() bool {
	s, w := &j.last, j.last.WaitingFor
	if s.Unsaved == 0 || s.State != watch.Stopping && s.Moving == "" || w.Progressing() || s.ExpectsFailover() {
		return false
	}
	return w == nil || w.Kind != watch.ForBroker && w.Kind != watch.ForServer && (w.Kind != watch.ForCheckpoint || len(w.Names) > 0)
}

// report compares the job's states before and after the command.
// If steps were lost in a rollback, it returns an error, or only prints the loss if forced is true or the loss
// has preceded the command.
func (j *keptJob) report(after *ledger.State, forced bool) error {
	if after.Rollbacks <= j.before.Rollbacks {
		return nil
	}
	lost := "the steps"
	if j.unsaved > 0 {
		lost = fmt.Sprintf("%d steps", j.unsaved)
	}
	err := fmt.Errorf("job %q was rolled back, and has lost %s since its latest checkpoint", j.rec.Name, lost)
	switch {
	case after.Rollbacks == j.before.Rollbacks+1 && j.leases.hadLostShard(j.before.Placement, after.Placement):
		err = fmt.Errorf("%w, because a server had failed before this command", err)
	case !forced:
		return fmt.Errorf("%w, because a server failed meanwhile", err)
	}
	fmt.Fprintln(cli.Out, err)
	return nil
}
