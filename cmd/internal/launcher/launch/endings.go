package launch

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/job"
)

// This file keeps track of the jobs that a launch uses, and stores with them how it has ended.

const (
	endingKey      = ".ending" // a suffix of [admin.DataKey]
	endingPatience = 5 * time.Second
	mostDigests    = 4096 // in each list of an [ending]
)

// ending is what launchers store about their launch of a job (docs/internals/protocol.md).
type ending struct {
	Command string `json:"command"` // the launcher's --job
	Steps   uint64 `json:"steps"`   // The other fields are about a job of this length.

	Saved    bool     `json:"saved,omitzero"`    // The launch has completed.
	Machines []string `json:"machines,omitzero"` // the digests of the machines on which it has
	Commands []string `json:"commands,omitzero"` // the digests of the scripts that have trained there, with and without arguments

	LeftAt *uint64 `json:"left_at,omitzero"` // the step at which it was stopped because its leader's script had ended
}

func withLatest(digests []string, digest string) []string {
	return with(digests[max(0, len(digests)+1-mostDigests):], digest)
}

// changeEnding applies a change to the ending of a job.
func (l *launcher) changeEnding(ctx context.Context, rec *job.Record, change func(*ending)) error {
	key := admin.DataKey(rec) + endingKey
	for {
		stored, err := l.cluster.auth.Get(ctx, key)
		if err != nil && !errors.Is(err, authority.ErrNotFound) {
			return err
		}
		var e ending
		if json.Unmarshal(stored.Value, &e) != nil || e.Steps != rec.Spec.StepCount() {
			e = ending{Command: l.cmd.Job, Steps: rec.Spec.StepCount()}
		}
		change(&e)
		text, _ := json.Marshal(e) // Strings and numbers always encode.
		if _, err := l.cluster.auth.CAS(ctx, authority.Op{Key: key, Value: text, Expect: stored.Revision}); !errors.Is(err, authority.ErrConflict) {
			return err
		}
	}
}

// endedJob is a job with the ending of an earlier launch.
type endedJob struct {
	storedJob
	ending ending
}

// endings returns the jobs that have an ending, as far as the store answers. Of a cluster that the launcher has joined,
// it returns only those of its command.
func (l *launcher) endings(ctx context.Context) (found []endedJob) {
	auth := l.cluster.auth
	if auth == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, endingPatience)
	defer cancel()
	recs, _ := admin.Jobs(ctx, auth)
	for _, rec := range recs {
		var e ending
		stored, _ := auth.Get(ctx, admin.DataKey(rec)+endingKey)
		if json.Unmarshal(stored.Value, &e) != nil || l.cmd.joins() && rec.Name != l.cmd.Job && e.Command != l.cmd.Job {
			continue
		}
		if j, err := l.storedJobOf(ctx, rec); err == nil {
			found = append(found, endedJob{j, e})
		}
	}
	return found
}

// use is what the scripts of one launcher have done with a job.
type use struct {
	trained bool   // One of them has got work.
	first   uint64 // the earliest step of such work
	left    bool   // Its leader has left it unfinished, and has then exited with status 0.
	leftAt  uint64
	again   bool // A script has ended in order to train it again.
}

// uses holds a [use] for each job. Any goroutine may use it.
type uses struct {
	mu    sync.Mutex
	byJob map[string]use // guarded by mu
}

func (u *uses) all() map[string]use {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.byJob)
}

func (u *uses) change(job string, f func(*use)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	x := u.byJob[job]
	f(&x)
	put(&u.byJob, job, x)
}

// noteEntry takes note of an entry of a script's journal.
func (u *uses) noteEntry(e attach.Entry) {
	switch e.Event {
	case attach.Joined, attach.Led:
		u.change(e.Job, func(*use) {})
	case attach.Serves, attach.Trained:
		u.change(e.Job, func(x *use) {
			if !x.trained || e.Step < x.first {
				x.trained, x.first = true, e.Step
			}
		})
	case attach.TrainsAgain:
		u.change(e.Job, func(x *use) { x.again = true })
	}
}

// trainsAgain returns the job that a script wants to train again, or "".
func (u *uses) trainsAgain() string {
	for job, x := range u.all() {
		if x.again {
			return job
		}
	}
	return ""
}

// usedJobs returns those of the used jobs that exist.
func (l *launcher) usedJobs(ctx context.Context, used map[string]use) ([]storedJob, error) {
	jobs, err := l.jobs(ctx, slices.Collect(maps.Keys(used))...)
	return slices.DeleteFunc(jobs, func(j storedJob) bool { _, ok := used[j.rec.Name]; return !ok }), err
}
