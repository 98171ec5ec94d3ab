package training

import (
	"context"
	"fmt"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
)

type experimentRequest struct {
	Name   string  `json:"name"` // of the job
	Script *script `json:"script"`
}

// Comparison is the result of comparing a script's options with a finished job's.
type Comparison struct {
	// Denied says that this process's credentials do not allow reading the stored options.
	Denied bool `json:"denied,omitempty"`
	// Warning is set if the options differ, and the script gets the job's model all the same.
	Warning string `json:"-"`
}

// compareExperiment answers with the result of [jobs.checkFinished].
func (j *jobs) compareExperiment(ctx context.Context, q *experimentRequest) (Comparison, error) {
	r, err := j.checkFinished(ctx, q)
	if r.Warning != "" {
		j.Conn.Warn(r.Warning)
	}
	return r, err
}

// CheckFinished refuses the script of q if the named job has finished as another experiment.
func (s *Session) CheckFinished(ctx context.Context, name string, q *OpenRequest) (Comparison, error) {
	return s.jobs.checkFinished(ctx, &experimentRequest{Name: name, Script: q.Script})
}

// checkFinished refuses a script that wants to train a finished job with other options than the job had. If a worker's
// credentials bar this process from the store, it only sets Denied.
func (j *jobs) checkFinished(ctx context.Context, q *experimentRequest) (r Comparison, err error) {
	if r.Denied = j.WorkerFile != nil; r.Denied || q.Script == nil {
		return r, nil
	}
	ctx, cancel := context.WithTimeout(ctx, j.Patience)
	defer cancel()
	auth, err := j.Authority(ctx)
	if err != nil {
		return r, err
	}
	rec, err := admin.Job(ctx, auth, q.Name)
	if err != nil {
		return r, err
	}
	e, _, err := readExperiment(ctx, auth, rec)
	if err != nil {
		return r, fmt.Errorf("job %q: read the stored arguments: %w", q.Name, err)
	}
	if e.hasSibling(q.Script) {
		if first, err := isFirstOfTask(ctx, auth, rec, q.Script); first || err != nil {
			return r, err
		}
	}
	if conflict := e.finishedConflict(q.Script); conflict != "" {
		return r, attach.ErrUsage.Errorf("job %q finished with other arguments, so nothing would be trained: %s; %s",
			q.Name, q.Script.Advice, conflict)
	}
	if difference := e.difference(q.Script); difference != "" {
		r.Warning = fmt.Sprintf("job %q finished with other arguments, and this run gets its model: %s", q.Name, difference)
		j.Journal.Add(attach.Entry{Event: attach.Reused, Job: q.Name})
	}
	return r, nil
}
