package launch

import (
	"context"
	"errors"
	"time"

	"tributary/cluster/admin"
)

// These are the pauses before a machine whose scripts have all failed starts them again.
const (
	firstRetryPause   = 10 * time.Second
	longestRetryPause = 5 * time.Minute
)

// retries decides when a machine starts its failed scripts again. It does so only if other machines have advanced the
// job meanwhile, so a failure on all machines stays final.
type retries struct {
	pause   time.Duration // 0 before the first failure
	due     time.Time     // zero unless the machine waits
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

var errNoWork = errors.New("no job needs workers")

// stepsMade returns the sum of the steps of the jobs that need workers, or an error if there is none.
func (m *listed) stepsMade(ctx context.Context) (sum uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	jobs, _ := m.jobs(ctx) // After an error there are none.
	err = errNoWork
	for _, j := range jobs {
		if j.state.Finished || j.state.Halted {
			continue
		}
		s, failure := admin.StatusOf(ctx, m.cluster.link.NATS(), j.rec)
		if failure != nil {
			return 0, failure
		}
		sum += s.Step
		err = nil
	}
	return sum, err
}
