package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/core/watch"
	"tributary/job"
)

// haltPatience is how long a job may take to halt after a script has pushed a value that is not finite.
const haltPatience = 10 * time.Second

// Quarantine resumes a job without the scripts of the only machine whose gradient was not finite, as after the fault of a
// GPU. Each launcher has one, which acts when [machines.View.DueExclusion] says so. Only one goroutine may use it.
//
// The job returns to its checkpoint, because the shards may have applied the finite chunks of that gradient.
type Quarantine struct {
	m Machine

	onTrial bool      // The job was resumed, and has not passed the step at which it halted.
	askedAt time.Time // when the job was last asked for its step
}

// NewQuarantine returns the Quarantine of a machine.
func NewQuarantine(m Machine) *Quarantine { return &Quarantine{m: m} }

// Excluded reports whether this launcher may start no scripts.
func (q *Quarantine) Excluded() bool {
	own := q.m.state()
	return own.Exclusion.Excludes(own)
}

// repeatsSteps reports whether other machines compute the same steps of a job again, with the same result.
func repeatsSteps(s *job.Spec) bool {
	synchronous := s.Staleness == 0 && !s.HasFragments() && !s.IsFederated() && !s.IsDecentralized()
	allRanks := !s.Draws() && !s.Closing.Impatient()
	return synchronous && allRanks && s.OnLoss == job.Reassign && s.Recompute && !s.IsPrivate()
}

// Explain returns what the launcher publishes together with the end of its scripts. That is the zero value unless their
// job has halted and could be resumed. pushed describes their push that was not finite, if there was one.
func (q *Quarantine) Explain(ctx context.Context, c Cluster, pushed machines.Halt) machines.Halt {
	ctx, cancel := context.WithTimeout(ctx, haltPatience)
	defer cancel()
	for ok := q.m.state().Recovers; ok; ok = admin.Sleep(ctx, retryEvery) {
		jobs, err := c.jobs(ctx)
		jobs = slices.DeleteFunc(jobs, func(j *localrun.History) bool { return j.State.Finished })
		switch {
		case err != nil:
		case len(jobs) != 1 || !repeatsSteps(jobs[0].Record.Spec): // Of two jobs in one loop, only one would go back.
			return machines.Halt{}
		case jobs[0].State.Halted && jobs[0].Record.Name == pushed.Job:
			return pushed
		case jobs[0].State.Halted:
			return machines.Halt{Job: jobs[0].Record.Name}
		case !pushed.NotFinite:
			return machines.Halt{}
		}
	}
	return machines.Halt{}
}

// Advance takes the launcher's next step, and is called whenever the status has changed. It reports whether the job that
// ended this machine's scripts has been resumed. The launcher is then in the phase Training, and must start them again,
// unless it is excluded.
func (q *Quarantine) Advance(ctx context.Context, c Cluster) (resumed bool) {
	if q.onTrial && time.Since(q.askedAt) >= time.Second {
		q.checkTrial(ctx, c)
	}
	v := q.m.view()
	if v[q.m.Place].Exclusion.Job != "" {
		return false
	}
	e, decided := v.Exclusion()
	if due, resumer := v.DueExclusion(); resumer == q.m.Place {
		e, decided = due, q.resume(ctx, c, due.Job)
	}
	return decided && q.adopt(e, v)
}

// resume resumes the halted job, and reports whether it has done so. After a failure, the run ends with the halt.
func (q *Quarantine) resume(ctx context.Context, c Cluster, name string) bool {
	working, done := machines.While(ctx, q.m.Peers, machines.Work)
	defer done()
	limited, cancel := context.WithTimeout(working, follow.Silence)
	defer cancel()
	j, err := c.job(limited, name)
	if j != nil && j.State.Halted { // Otherwise a launcher has resumed it, and has failed before it could say so.
		err = c.resume(limited, j, "")
	}
	if err != nil && working.Err() == nil {
		q.m.Say("warning: job %q is not resumed on the other machines: %v", name, err)
		q.m.Peers.Tell(machines.StopsRun(nil))
	}
	return err == nil
}

// adopt publishes an exclusion, and reports whether the launcher has waited for it.
func (q *Quarantine) adopt(e machines.Exclusion, v machines.View) (waited bool) {
	waited = v[q.m.Place].AwaitsResume()
	q.m.Peers.Tell(machines.Excluded(e))
	if q.onTrial = v.Any(e.Excludes); q.onTrial {
		q.m.Say("only %s has computed a gradient that is not finite, in step %d, so job %q resumes from its checkpoint on the other machines",
			e.Host, e.Step, e.Job)
	}
	return waited
}

// checkTrial names the suspected machine if the others have passed its step.
func (q *Quarantine) checkTrial(ctx context.Context, c Cluster) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	q.askedAt = time.Now()
	e := q.m.state().Exclusion
	j, _ := c.job(ctx, e.Job) // After any error, the next call asks again.
	if j == nil {
		return
	}
	if j.Step() <= e.Step {
		if s, err := c.Servers.Status(ctx, j.Record); err != nil || s.Step <= e.Step {
			return
		}
	}
	q.endTrial(e)
}

// endTrial names the suspected machine, whose step the others have passed.
func (q *Quarantine) endTrial(e machines.Exclusion) {
	q.onTrial = false
	q.m.Say("warning: the hardware of %s may be faulty, because the other machines have computed step %d without a NaN; "+
		"it only serves until its launcher restarts, so check its GPUs first", e.Host, e.Step)
}

// Conclude is called when the run ends. If several machines have computed values that are not finite, it names them, and
// says what their steps show about the cause.
func (q *Quarantine) Conclude(ctx context.Context, c Cluster) {
	v := q.m.view()
	first := v[q.m.Place].Exclusion
	var pushes []string
	var step uint64 // of the halt that ends the run
	for _, s := range v {
		if s.Halt.NotFinite && !first.Excludes(s) {
			pushes = append(pushes, describePush(s.Host, s.Halt))
			step = max(step, s.Halt.Step)
		}
	}
	if q.onTrial && step > first.Step {
		q.endTrial(first)
	} else if q.onTrial {
		q.checkTrial(ctx, c)
	}
	if len(pushes) == 0 {
		return
	}
	cause := "the cause is the data or the model, unless each of these machines is faulty"
	switch {
	case first.Job == "":
	case step < first.Step:
		cause = fmt.Sprintf("step %d was finite when it was first computed, so each of these machines may be faulty", step)
	case step > first.Step:
		cause = fmt.Sprintf("the job has since passed step %d, and no other machine has repeated step %d, so its cause is unknown", first.Step, step)
	}
	if first.Job != "" {
		pushes = slices.Insert(pushes, 0, describePush(first.Host, first.Halt))
	}
	if len(pushes) > 1 {
		q.m.Say("gradients were not finite on %s; %s", watch.List(pushes), cause)
	}
}

func describePush(host string, h machines.Halt) string {
	return fmt.Sprintf("%s (step %d)", host, h.Step)
}
