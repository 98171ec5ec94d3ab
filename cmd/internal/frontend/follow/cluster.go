// Package follow connects a command to a cluster, submits and stops jobs, and prints their progress.
package follow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/export"
	"tributary/internal/base/shell"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

const (
	// PollInterval is the time between two status requests.
	PollInterval = 100 * time.Millisecond
	// Silence is how long a job may fail to answer, or fail to load its final model, before the command gives up.
	Silence = 5 * time.Minute
	// Grace is how long a command waits, after all workers have failed, for the job to report that it has halted.
	Grace = 3 * time.Second
	// LastTrials is how long a stopping search waits for its running trials.
	LastTrials = 2 * time.Second
)

// WithCluster connects to the cluster, calls f with a context that expires after c.Timeout, and disconnects.
// It refuses a cluster in which a server has another protocol than this program.
func (c *ClusterFlags) WithCluster(ctx context.Context, f func(context.Context, *cli.Link, authority.Authority) error) error {
	return c.WithAnyCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		if err := admin.CheckCluster(ctx, a); err != nil {
			return err
		}
		return f(ctx, link, a)
	})
}

// WithAnyCluster is like [ClusterFlags.WithCluster] for a command that only reports, whatever versions the servers have.
func (c *ClusterFlags) WithAnyCluster(ctx context.Context, f func(context.Context, *cli.Link, authority.Authority) error) error {
	log := cli.Log{Level: "error"}.New()
	link, err := c.Connect(ctx, "tributary command", log)
	if err != nil {
		return err
	}
	err = func() error {
		a, err := link.Authority(ctx)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		if err = f(ctx, link, a); errors.Is(err, authority.ErrUnavailable) && link.NATS().ConnectedClusterName() != "" {
			err = fmt.Errorf("%w; the store needs a majority of the brokers: start them, or try again after their election", err)
		}
		return err
	}()
	return errors.Join(err, link.Close())
}

// LoadJob reads the record of the named job from the store. If there is no such job, the error lists the existing jobs.
func LoadJob(ctx context.Context, a authority.Authority, name string) (*job.Record, error) {
	rec, err := admin.Job(ctx, a, name)
	if !errors.Is(err, admin.ErrNoJob) {
		return rec, err
	}
	if err := admin.CheckLost(ctx, a, name); err != nil {
		return nil, err
	}
	all, lerr := admin.Jobs(ctx, a)
	names := make([]string, len(all))
	for i, r := range all {
		names[i] = r.Name
	}
	if lerr != nil || len(names) == 0 {
		return nil, fmt.Errorf("%w; tributary jobs lists the existing jobs", err)
	}
	return nil, fmt.Errorf("%w: there is %s", err, watch.List(names))
}

// NoTimeout is the timeout of a command that waits as long as its job runs.
const NoTimeout = 365 * 24 * time.Hour

// ErrStopped is wrapped by the error of [UntilEnded] for a job that was stopped.
var ErrStopped = errors.New("before its end")

// checkComplete returns an error unless the job, which has ended with the status s, has all its steps and sites.
func checkComplete(rec *job.Record, s *watch.Status) error {
	name := shell.Quote(rec.Name)
	switch p := s.Participation; {
	case s.State == watch.Stopped && !s.BudgetSpent:
		return fmt.Errorf("job %q was stopped at step %d of %d, %w (%s): resume it, or save its unfinished model with tributary model %s",
			rec.Name, s.Step, s.Steps, ErrStopped, s.Reason, name)
	case p != nil && len(p.Missing) > 0:
		return fmt.Errorf("job %q has finished without any update from %s: read the log there, or save the model of the other sites with tributary model %s",
			rec.Name, watch.List(p.Missing), name)
	}
	return nil
}

// UntilEnded prints the progress of the job rec to out until the job ends. It returns an error if the job halts, is
// stopped early or lacks a site that it needs, or if ctx is canceled. It keeps waiting through server failures.
func UntilEnded(ctx context.Context, link *cli.Link, rec *job.Record, out io.Writer) error {
	show := NewProgress(true)
	show.out = out
	show.SetJob(rec.Spec)
	look := NewPoller(link, rec)
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for {
		s := look.Status(ctx)
		switch {
		case s.State == "halted":
			return fmt.Errorf("job %q halted: %s", rec.Name, s.Reason)
		case s.Ended():
			show.Done(&s)
			for _, text := range siteWarnings(rec, &s) {
				fmt.Fprintln(out, "warning:", text)
			}
			return checkComplete(rec, &s)
		}
		show.Status(&s)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("job %q keeps running without this command: %w", rec.Name, ctx.Err())
		}
	}
}

// Distinct returns names without duplicates, in order of first appearance.
func Distinct(names []string) []string {
	var out []string
	seen := map[string]bool{}
	for _, n := range names {
		if !seen[n] {
			seen[n] = true
			out = append(out, n)
		}
	}
	return out
}

// firstOf returns the initial parameters to upload for the job rec, which come from `model.init` or from the job's
// data. It returns nil if the job exists already, or if the servers generate the parameters from the job's seed.
func firstOf(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record, files *export.Initial, patience time.Duration, onWait func(string)) (*admin.First, error) {
	if !worker.HasInitialParams(rec.Spec) {
		return nil, nil
	}
	if _, err := admin.Job(ctx, a, rec.Name); !errors.Is(err, admin.ErrNoJob) {
		return nil, err
	}
	p, err := plan.Compile(rec)
	if err != nil {
		return nil, err
	}
	first := &admin.First{Ask: admin.NATSRequester(link.NATS()), Wait: patience, Waiting: onWait}
	converts, err := worker.ConvertsInitialParams(rec.Spec)
	if err != nil {
		return nil, err
	}
	if converts {
		onWait("the initial model is converted to this job's scaling of numbers, and the optimizer starts without a saved state")
	} else if rec.Spec.Model.Init != "" {
		if err := files.AddFile(first, p); err != nil {
			return nil, fmt.Errorf("model.init: %w", err)
		}
		if first.Params != nil {
			return first, nil
		}
	}
	if file := worker.OpenInitialParams(rec.Spec, p.Layout); file != nil {
		first.Params = file
		return first, nil
	}
	params, err := worker.InitialParams(rec.Spec, p.Layout)
	first.Params = admin.Values(params)
	return first, err
}

// Submit submits rec and returns the record with the servers chosen for it. If the cluster has too few servers, it
// retries until the duration patience has passed, and passes progress messages to onWait.
func Submit(ctx context.Context, link *cli.Link, a authority.Authority, rec *job.Record, patience time.Duration, onWait func(string)) (*job.Record, error) {
	var files export.Initial
	defer files.Close()
	first, err := firstOf(ctx, link, a, rec, &files, patience, onWait)
	if err != nil {
		return nil, err
	}
	for _, note := range files.Notes {
		onWait(note)
	}
	if first != nil {
		if file, ok := first.Params.(io.Closer); ok {
			defer file.Close()
		}
	}
	start, told := time.Now(), time.Duration(0)
	for {
		placed, err := admin.SubmitFrom(ctx, a, rec, first)
		waited := time.Since(start)
		if !errors.Is(err, admin.ErrTooFewNodes) || waited >= patience {
			return placed, err
		}
		if waited >= told+time.Second {
			told = waited + 4*time.Second
			onWait(fmt.Sprintf("waiting: %v", err))
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// StopJob asks the coordinator to stop the job rec, waits until the job has stopped, finished or halted, and returns
// its status. If ctx is a [Patience], its timeout restarts with each step and as the checkpoint is written.
func StopJob(ctx context.Context, link *cli.Link, rec *job.Record) (watch.Status, error) {
	return StopWith(ctx, rec, func(what string, out any) error { return admin.Command(ctx, link.NATS(), rec, what, "", out) })
}

// StopWith is like [StopJob], and sends its requests with command, which works as [admin.Command] does.
func StopWith(ctx context.Context, rec *job.Record, command func(what string, out any) error) (watch.Status, error) {
	if err := command("stop", nil); err != nil {
		return watch.Status{}, err
	}
	for {
		var s watch.Status
		if err := command("status", &s); err != nil || s.Ended() {
			return s, err
		}
		if p, ok := ctx.(*Patience); ok && s.WaitingFor.Progressing() {
			p.Status(&s)
		} else if ok {
			p.Advance(fmt.Sprintf("waiting for the job to stop: it is at step %d", s.Step))
		}
		if s.State != watch.Stopping { // A new coordinator has taken over and missed the request, so repeat it.
			_ = command("stop", nil) // The next status shows whether it has worked.
		}
		select {
		case <-ctx.Done():
			return s, fmt.Errorf("job %q does not stop: it is %s at step %d, waiting for %s", rec.Name, s.State, s.Step, OrNothing(s.WaitingFor.String()))
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// OrNothing returns s, the description of what blocks a job, or a placeholder if s is empty.
func OrNothing(s string) string {
	if s == "" {
		return "an unknown cause"
	}
	return s
}

// NewPoller returns a status poller for the job r. If link has access to the gossip member list, the poller uses that
// list to say whether an unresponsive node has died or left, and when.
func NewPoller(link *cli.Link, r *job.Record) *admin.StatusPoller {
	l := &admin.StatusPoller{NATS: link.NATS(), Job: r}
	if link.Seen != nil {
		l.Fates = func(ctx context.Context) map[string]admin.NodeState {
			fates := map[string]admin.NodeState{}
			nodes, _ := link.Seen.Nodes(ctx) // After an error the list is empty.
			for _, n := range nodes {
				if n.State != gossip.Alive {
					fates[n.Name] = admin.NodeState{Is: "is " + n.State, Ago: time.Duration(n.Seconds * float64(time.Second))}
				}
			}
			return fates
		}
	}
	return l
}
