package launch

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/watch"
)

// This file deals with a leader whose script ends with status 0 before its job does, as after a break in its loop.

// stopLeftJobs is called when a process has succeeded. It asks the jobs that it has left as their leader to stop, since
// the next leader would train on and replace its results.
func (l *launcher) stopLeftJobs(ctx context.Context, p *process) {
	left := map[string]uint64{}
	for _, e := range p.journal.Entries() {
		switch e.Event {
		case attach.Leaves:
			left[e.Job] = e.Step
		case attach.Joined:
			delete(left, e.Job)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, endingPatience)
	defer cancel()
	for name, step := range left {
		l.uses.change(name, func(x *use) { x.left, x.leftAt = true, max(x.leftAt, step) })
		if l.cluster.auth == nil {
			l.out.say("the leader of job %q has ended at step %d, and a worker's credentials cannot stop the job, so other processes train on", name, step)
		} else if rec, err := admin.Job(ctx, l.cluster.auth, name); err == nil {
			_ = l.cluster.servers.command(ctx, rec, "stop", nil) // The job may have ended. The launcher's end repeats the request.
		}
	}
}

// noStepError returns an error if the leader has left a job, and the launch has made no step of any.
func (l *launcher) noStepError() (err error) {
	used := l.uses.all()
	for _, name := range slices.Sorted(maps.Keys(used)) {
		x := used[name]
		switch {
		case x.trained && (!x.left || x.leftAt > x.first):
			return nil
		case x.left:
			err = hopeless{fmt.Errorf("the script has ended without a step of job %q, which is unfinished at step %d: let its loop last as long as steps=, "+
				"or finish the job with opt.stop(); if a counter that the job has kept ends the loop, leave it out of wrap(…, keep=[…])", name, x.leftAt)}
		}
	}
	return err
}

// reportLeftJobs waits until the left jobs of a cluster that the launcher has joined are stopped, and says where.
func (l *launcher) reportLeftJobs() error {
	used := l.uses.all()
	maps.DeleteFunc(used, func(_ string, x use) bool { return !x.left })
	if l.cluster.auth == nil || len(used) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), follow.Silence)
	defer cancel()
	jobs, err := l.usedJobs(ctx, used)
	for _, j := range slices.DeleteFunc(jobs, func(j storedJob) bool { return j.state.Finished }) {
		s, err := l.endJob(ctx, j.rec)
		if err == nil && s.State == watch.Stopped {
			l.sayStopped(j.rec, &s)
			err = l.changeEnding(ctx, j.rec, func(e *ending) { e.LeftAt = &s.Checkpoint })
		}
		if err != nil {
			return err
		}
	}
	return err
}

// resumeLeftJobs resumes the jobs that [launcher.reportLeftJobs] has reported. Any other stop is an operator's, and stays.
func (l *launcher) resumeLeftJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	for _, j := range l.endings(ctx) {
		if at := j.ending.LeftAt; at == nil || *at != j.step || !j.state.Stopped || j.state.Finished {
			continue
		}
		// Another launcher may have been faster. Otherwise the scripts report that the job is stopped.
		if l.resumeJob(ctx, j.storedJob) == nil {
			if err := l.changeEnding(ctx, j.rec, func(e *ending) { e.LeftAt = nil }); err != nil {
				return err
			}
		}
	}
	return nil
}
