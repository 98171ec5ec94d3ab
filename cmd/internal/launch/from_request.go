package launch

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"tributary/cluster/admin"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/localrun"
	"tributary/internal/shell"
	"tributary/job/plan"
)

// `tributary resume JOB --from STEP` leaves a [localrun.Request] in the folder of a run that has ended. The launcher that
// resumes the jobs first applies the requests of all machines. Each launcher then settles those in its own folder.

func (l *launcher) runFolder() *localrun.Run { return &localrun.Run{Dir: l.cmd.Dir} }

// goBack applies, for each job, the latest of the requests that are due.
func (l *launcher) goBack(ctx context.Context, requests []localrun.Request) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	slices.SortStableFunc(requests, func(a, b localrun.Request) int { return cmp.Compare(b.Time, a.Time) })
	for _, q := range requests {
		jobs, err := l.jobs(ctx)
		if err != nil {
			return err
		}
		if j := findJob(jobs, q.Job); j != nil && q.IsDue(j.rec, &j.state) {
			if err := l.apply(ctx, q, j); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *launcher) apply(ctx context.Context, q localrun.Request, j *storedJob) error {
	nc := l.cluster.link.NATS()
	s, err := admin.StatusOf(ctx, nc, j.rec)
	for (err != nil || s.Decisions < j.state.N) && admin.Sleep(ctx, retryEvery) { // until the coordinator has read the store
		s, err = admin.StatusOf(ctx, nc, j.rec)
	}
	if _, err := admin.ResumeOn(ctx, nc, j.rec, 0, q.From); err != nil {
		return fmt.Errorf("job %q does not go back to %s: %w; to withdraw that request, delete %s",
			q.Job, q.Target(), err, l.runFolder().RequestPath(q.Job))
	}
	return nil
}

// settleRequests removes the requests from this machine's folder. A machine that has joined late still applies them,
// unless the job has made a step without it.
func (l *launcher) settleRequests(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	for _, q := range l.runFolder().Requests() {
		jobs, err := l.jobs(ctx)
		if err != nil {
			return err
		}
		j := findJob(jobs, q.Job)
		done := j != nil && q.IsDone(j.rec, &j.state)
		if j != nil && q.IsDue(j.rec, &j.state) && l.standsAtCheckpoint(ctx, j) {
			if err := l.apply(ctx, q, j); err != nil {
				return err
			}
			done = true
		}
		switch {
		case q.From == "":
			l.out.say("warning: the request in %s is damaged, and is ignored", l.runFolder().RequestPath(q.Job))
		case done:
			l.out.say("job %q has gone back to %s, as requested", q.Job, q.Target())
		default:
			l.out.say("warning: job %q does not go back to %s, because it has moved on since that request; "+
				"if you still want that, repeat: tributary resume %s --from %s", q.Job, q.Target(), shell.Quote(l.runFolder().PathOf(q.Job)), q.From)
		}
		if err := l.runFolder().Withdraw(q.Job); err != nil {
			return err
		}
	}
	return nil
}

// standsAtCheckpoint reports whether the job is known to have made no step since its latest checkpoint.
func (l *launcher) standsAtCheckpoint(ctx context.Context, j *storedJob) bool {
	s, err := admin.StatusOf(ctx, l.cluster.link.NATS(), j.rec)
	return err == nil && s.Decisions > 0 && s.Step <= j.step
}

// applyRequests does both for a run without a list.
func (l *launcher) applyRequests(ctx context.Context) error {
	if err := l.goBack(ctx, l.runFolder().Requests()); err != nil {
		return err
	}
	return l.settleRequests(ctx)
}

// goBackAdvice returns the end of the line about a halted job, or "" if the job has no checkpoint to go back from.
func (l *launcher) goBackAdvice(j storedJob) string {
	pipe, err := plan.Compile(j.rec)
	if err != nil || len(j.state.Cuts) == 0 {
		return ""
	}
	h := localrun.History{Record: j.rec, Plan: pipe, State: j.state}
	return fmt.Sprintf("; to choose another checkpoint, first run: tributary resume %s --from %s",
		shell.Quote(l.runFolder().PathOf(j.rec.Name)), h.Choices())
}
