package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/base/shell"
)

// Requests takes jobs back to earlier checkpoints, and charges the rounds that restored private jobs have spent.
//
// `tributary resume JOB --from STEP` leaves a [localrun.Request] in the folder of a run that has ended. The launcher that
// resumes the jobs first applies the requests of all machines. Each launcher then settles those in its own folder.
type Requests struct {
	Cluster Cluster
	Folder  *localrun.Run
	Say     func(format string, args ...any)
}

// lostPartsError refuses a request whose checkpoint has lost parts.
type lostPartsError struct {
	request localrun.Request
	step    uint64 // of the job's latest checkpoint
}

func (e *lostPartsError) Error() string {
	return fmt.Sprintf("job %q does not go back to %s, because parts of that checkpoint are lost; the request is withdrawn, "+
		"and the same command resumes the job from step %d", e.request.Job, e.request.Target(), e.step)
}

// absences names the machines that may have further files, or returns "" if all are present. Its error ends a wait.
type absences func() (names string, err error)

// ApplyOwn applies and settles the requests of a run without a list.
func (r Requests) ApplyOwn(ctx context.Context) error {
	err := r.apply(ctx, r.Folder.Requests(), func() (string, error) { return "", nil })
	if lost := new(lostPartsError); errors.As(err, &lost) {
		return errors.Join(err, r.Folder.Withdraw(lost.request.Job))
	} else if err != nil {
		return err
	}
	return r.Settle(ctx)
}

// ApplyAll applies the requests of all machines. After an error, each launcher calls [Requests.WithdrawRefused].
func (r Requests) ApplyAll(ctx context.Context, m Machine) error {
	var all []localrun.Request
	for _, s := range m.view() {
		all = append(all, s.Holds.Requests...)
	}
	all = slices.DeleteFunc(all, m.view().HasWithdrawn)
	err := r.apply(ctx, all, func() (string, error) {
		s := m.status()
		if s.Duty != machines.Work {
			return "", ErrOtherDuty
		}
		return s.Hosts.Names(s.View.Where(isAway)), nil
	})
	if lost := new(lostPartsError); errors.As(err, &lost) { // An older request must not take its place at the next start.
		refused := slices.DeleteFunc(all, func(q localrun.Request) bool { return q.Job != lost.request.Job })
		m.Peers.Tell(machines.ProgressChanged(func(p *machines.Progress) { p.Refused = refused }))
	}
	return err
}

// WithdrawRefused removes the requests that a launcher has refused from this machine's folder, and the copies of
// withdrawn ones.
func (r Requests) WithdrawRefused(v machines.View) (err error) {
	for _, q := range r.Folder.Requests() {
		if v.Any(func(s machines.State) bool { return slices.Contains(s.Refused, q) }) || v.HasWithdrawn(q) {
			err = errors.Join(err, r.Folder.Withdraw(q.Job))
		}
	}
	return err
}

// dueRequest is a request with its job.
type dueRequest struct {
	localrun.Request
	job *localrun.History
}

// apply applies, for each job, the latest of the requests that are due. It changes no job if it refuses one of them.
func (r Requests) apply(ctx context.Context, requests []localrun.Request, absent absences) error {
	slices.SortStableFunc(requests, func(a, b localrun.Request) int { return cmp.Compare(b.Time, a.Time) })
	if err := r.charge(ctx, requests); err != nil {
		return err
	}
	due, err := r.latestDue(ctx, requests)
	if err != nil {
		return err
	}
	for _, q := range due {
		if err := r.awaitParts(ctx, q, absent); err != nil {
			return err
		}
	}
	for _, q := range due {
		if err := r.goBack(ctx, q); err != nil {
			return err
		}
	}
	return nil
}

// charge gives each restored private job the spent rounds of its first request that has them.
func (r Requests) charge(ctx context.Context, requests []localrun.Request) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	for _, q := range requests {
		if !q.Charges {
			continue
		}
		j, err := r.Cluster.job(ctx, q.Job)
		if j != nil && j.State.Uncounted && j.Record.SubmissionID() == q.Submission {
			err = r.Cluster.Charge(ctx, j.Record, q.Spent)
		}
		if err != nil {
			return fmt.Errorf("the request for job %q: %w", q.Job, err)
		}
	}
	return nil
}

func (r Requests) latestDue(ctx context.Context, requests []localrun.Request) (due []dueRequest, err error) {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	for _, q := range requests {
		j, err := r.Cluster.job(ctx, q.Job)
		if err != nil {
			return nil, err
		}
		if j != nil && q.IsDue(j.Record, &j.State) && !slices.ContainsFunc(due, func(d dueRequest) bool { return d.Job == q.Job }) {
			due = append(due, dueRequest{q, j})
		}
	}
	return due, nil
}

// awaitParts returns nil when the servers have all parts of the requested checkpoint. It takes parts for lost only when
// all machines are present.
func (r Requests) awaitParts(ctx context.Context, q dueRequest, absent absences) error {
	for line := (machines.WaitingLine{Say: r.Say}); ctx.Err() == nil; admin.Sleep(ctx, 4*retryEvery) {
		names, err := absent()
		if err != nil {
			return err
		}
		switch lost, err := r.Cluster.isLost(ctx, q.job, q.Checkpoint); {
		case err != nil:
			line.Show(fmt.Sprintf("the servers to find the checkpoint of job %q: %.200q", q.Job, err))
		case !lost:
			return nil
		case names == "":
			return &lostPartsError{q.Request, q.job.Step()}
		default:
			line.Show(fmt.Sprintf("%s, which may have parts of the checkpoint that takes job %q back to %s: start the same command there, "+
				"or replace or drop lost machines in the list", names, q.Job, q.Target()))
		}
	}
	return ctx.Err()
}

func (r Requests) goBack(ctx context.Context, q dueRequest) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	if err := r.Cluster.resume(ctx, q.job, q.From); err != nil {
		return fmt.Errorf("job %q does not go back to %s: %w; to withdraw that request, delete %s",
			q.Job, q.Target(), err, r.Folder.RequestPath(q.Job))
	}
	return nil
}

// Settle removes the requests from this machine's folder. A machine that has joined late still applies them, unless the
// job has made a step without it.
func (r Requests) Settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	for _, q := range r.Folder.Requests() {
		outcome, err := r.settle(ctx, q)
		if err != nil {
			return err
		}
		r.Say("%s", outcome)
		if err := r.Folder.Withdraw(q.Job); err != nil {
			return err
		}
	}
	return nil
}

// settle applies a request if that is still possible, and returns the line that says what has become of it.
func (r Requests) settle(ctx context.Context, q localrun.Request) (string, error) {
	j, err := r.Cluster.job(ctx, q.Job)
	switch {
	case err != nil:
		return "", err
	case q.From == "" && q.Charges && j != nil:
		return fmt.Sprintf("job %q has %d rounds charged to its privacy budget", q.Job, j.State.Spent.Charged()), nil
	case q.From == "":
		return fmt.Sprintf("warning: the request in %s is damaged, and is ignored", r.Folder.RequestPath(q.Job)), nil
	case j != nil && q.IsDone(j.Record, &j.State):
	case j != nil && q.IsDue(j.Record, &j.State) && r.standsAtCheckpoint(ctx, j):
		var lost *lostPartsError // The others may have begun to train, so this machine does not wait for absent ones.
		err := r.apply(ctx, []localrun.Request{q}, func() (string, error) { return "", nil })
		if errors.As(err, &lost) {
			return fmt.Sprintf("warning: job %q does not go back to %s, because no live server has some parts of that checkpoint",
				q.Job, q.Target()), nil
		} else if err != nil {
			return "", err
		}
	default:
		return fmt.Sprintf("warning: job %q does not go back to %s, because it has moved on since that request; "+
			"if you still want that, repeat: tributary resume %s --from %s", q.Job, q.Target(), shell.Quote(r.Folder.PathOf(q.Job)), q.From), nil
	}
	return fmt.Sprintf("job %q has gone back to %s, as requested", q.Job, q.Target()), nil
}

// standsAtCheckpoint reports whether the job is known to have made no step since its latest checkpoint.
func (r Requests) standsAtCheckpoint(ctx context.Context, j *localrun.History) bool {
	s, err := r.Cluster.Servers.Status(ctx, j.Record)
	return err == nil && s.Decisions > 0 && s.Step <= j.Step()
}

// Advice returns the end of the line about a halted job, or "" if the job has no checkpoint to go back from.
func (r Requests) Advice(ctx context.Context, name string) string {
	j, _ := r.Cluster.job(ctx, name) // The line is complete without the advice.
	if j == nil || len(j.State.Cuts) == 0 {
		return ""
	}
	choices := r.Cluster.choices(ctx, j)
	if choices == "" {
		return ""
	}
	return fmt.Sprintf("; to choose another checkpoint, first run: tributary resume %s --from %s", shell.Quote(r.Folder.PathOf(name)), choices)
}
