package launch

import (
	"context"
	"errors"
	"slices"
	"time"

	"tributary/cluster/admin"
)

// These are the pauses before scripts that have used up their restarts start again.
const (
	firstRetryPause   = 10 * time.Second
	longestRetryPause = 5 * time.Minute
)

// retries decides when failed scripts start again. They do so only if other scripts have advanced the job
// meanwhile, so a failure on all machines stays final.
type retries struct {
	pause   time.Duration // 0 before the first failure
	due     time.Time     // zero unless the scripts wait
	started time.Time     // when the scripts were last started again
	steps   uint64        // the jobs' steps, as first seen after the failure
	known   bool          // steps is set
}

// schedule notes a failure, and returns the pause that follows. Scripts that have run for long begin with a short one.
func (r *retries) schedule(now time.Time) time.Duration {
	if now.Sub(r.started) > forgiveAfter {
		r.pause = 0
	}
	r.pause = min(max(firstRetryPause, 2*r.pause), longestRetryPause)
	r.due = now.Add(r.pause)
	r.known = false
	return r.pause
}

// isDue reports whether to start the scripts now. steps returns the sum of the steps of the unfinished jobs.
func (r *retries) isDue(now time.Time, steps func() (uint64, error)) bool {
	if r.due.IsZero() || r.known && now.Before(r.due) {
		return false
	}
	sum, err := steps()
	switch {
	case err != nil && r.known:
		r.due = now.Add(time.Second)
	case err != nil:
	case !r.known:
		r.steps = sum
		r.known = true
	case sum == r.steps:
		r.due = now.Add(time.Second)
	default:
		r.due = time.Time{}
		r.started = now
		return true
	}
	return false
}

// retriesAfter reports whether the machine keeps trying after its scripts have failed during training.
func (c *Cmd) retriesAfter(failure error) bool {
	crash := new(scriptError)
	return c.UntilFinished && c.MaxRestarts == nil && !(errors.As(failure, &crash) && crash.isRefusal())
}

// keepTrying is [launcher.keepRunning] with further tries for a process that has failed while others of this machine
// run. Once all have failed, [listed.train] starts them again together.
func (l *launcher) keepTrying(ctx context.Context, w *watcher, p *process, run func() error) scriptEnd {
	var r retries
	for {
		end := l.keepRunning(ctx, w, p, run)
		if !r.started.IsZero() && p.joinedAt.IsZero() { // It has failed as it did during training.
			end.afterTraining = false
		}
		p.end(end.err)
		w.shares.noteEnd()
		if end.err == nil || !l.cmd.retriesAfter(end.err) || !l.awaitRetry(ctx, w, &r) {
			return end
		}
		l.out.say("the other processes have advanced the job, so process %d starts again", p.index)
		p.revive()
	}
}

// awaitRetry waits until a process should start again. It reports false if no process of this machine runs any more.
func (l *launcher) awaitRetry(ctx context.Context, w *watcher, r *retries) bool {
	runs := func(p *process) bool { return !p.snapshot().ended }
	for r.schedule(time.Now()); slices.ContainsFunc(w.processes, runs) && admin.Sleep(ctx, 4*retryEvery); {
		if r.isDue(time.Now(), func() (uint64, error) { return l.stepsMade(ctx) }) {
			return true
		}
	}
	return false
}

// revive undoes [process.end].
func (p *process) revive() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.ended = false
	p.state.failure = nil
}

var errNoWork = errors.New("no job needs workers")

// stepsMade returns the sum of the steps of the jobs that need workers, or an error if there is none.
func (l *launcher) stepsMade(ctx context.Context) (sum uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	jobs, _ := l.jobs(ctx) // After an error there are none.
	err = errNoWork
	for _, j := range jobs {
		if j.state.Finished || j.state.Halted {
			continue
		}
		s, failure := l.cluster.servers.Status(ctx, j.rec)
		if failure != nil {
			return 0, failure
		}
		sum += s.Step
		err = nil
	}
	return sum, err
}
