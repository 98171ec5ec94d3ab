package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/server/store"
	"tributary/job"
)

// mostDeleted is the maximum number of submission IDs that a tombstone lists.
const mostDeleted = 64

// tombstone returns the new value of a deleted job's tombstone. It lists the submission IDs from the previous
// tombstone, from the job's record and from its [LostKey]. Each argument may be nil.
func tombstone(previous, record, lost []byte) []byte {
	ids := append(DeletedSubmissions(previous), store.DecodeLost(lost).Submission)
	if rec, err := job.DecodeRecord(record); err == nil && !rec.Submission.IsDerived() { // Equal jobs share a derived ID.
		ids = append(ids, rec.Submission)
	}
	ids = slices.DeleteFunc(ids, func(id job.SubmissionID) bool { return id == 0 })
	value, _ := json.Marshal(ids[max(0, len(ids)-mostDeleted):]) // IDs can be encoded
	return value
}

// ErrRunning is returned for an attempt to delete a job that has not finished, stopped or halted.
var ErrRunning = errors.New("is running")

// Deletion is a prepared deletion of a job. It fails if the job has changed since [PlanDeletion].
type Deletion struct {
	job string
	ops []authority.Op
}

// PlanDeletion prepares to delete a job, or what is left of it. Without force the job must have ended.
func PlanDeletion(ctx context.Context, a authority.Authority, job string, force bool) (*Deletion, error) {
	if err := comm.ValidToken(job); err != nil {
		return nil, fmt.Errorf("name of a job: %w", err)
	}
	var found [3]authority.Entry
	for i, key := range []string{DeletedPrefix + job, JobKey(job), LostKey(job)} {
		var err error
		if found[i], err = a.Get(ctx, key); err != nil && !errors.Is(err, authority.ErrNotFound) {
			return nil, err
		}
	}
	d := &Deletion{job: job, ops: []authority.Op{
		{Key: DeletedPrefix + job, Expect: found[0].Revision, Value: tombstone(found[0].Value, found[1].Value, found[2].Value)},
		{Key: JobKey(job), Expect: found[1].Revision, Delete: true},
	}}
	if d.ops[1].Expect == 0 {
		d.ops = d.ops[:1]
		return d, nil
	}
	if force {
		return d, nil
	}
	s, err := ReadDecided(ctx, a, job, ledger.State{})
	if err != nil {
		return nil, fmt.Errorf("%w; --force deletes the job without reading this", err)
	}
	if led := s.Sum(); !led.Finished && !led.Halted && (!led.AtStop() || led.Moving) {
		return nil, fmt.Errorf("job %q %w: stop it first with tributary stop %s; if it cannot stop, add --force", job, ErrRunning, job)
	}
	if s.Revision > 0 { // a resume meanwhile is a conflict
		d.ops = append(d.ops, authority.Op{Key: RecordKey(job), Expect: s.Revision, Delete: true})
	}
	return d, nil
}

// Do deletes the job's record from the store. It then calls ended, which must wait until no server writes for the job
// any more, and finally deletes the job's remaining keys.
func (d *Deletion) Do(ctx context.Context, a authority.Authority, ended func()) error {
	if len(d.ops) == 1 { // a batch cannot require a key to be absent
		if _, err := a.Get(ctx, JobKey(d.job)); err == nil {
			return fmt.Errorf("a job %q was submitted meanwhile; nothing was deleted", d.job)
		}
	}
	if _, err := a.Batch(ctx, d.ops); errors.Is(err, authority.ErrConflict) {
		return fmt.Errorf("job %q has changed meanwhile; nothing was deleted: look at tributary status %s", d.job, d.job)
	} else if err != nil {
		return fmt.Errorf("delete job %q: %w", d.job, err)
	}
	ended()
	return sweep(ctx, a, d.job)
}

// sweep deletes the keys that a deleted job has left, unless its name is in use again.
func sweep(ctx context.Context, a authority.Authority, job string) error {
	if _, err := a.Get(ctx, DeletedPrefix+job); errors.Is(err, authority.ErrNotFound) {
		return nil
	}
	var ops []authority.Op
	for _, kind := range []string{RecordKey(job), HistoryKey(job), LostKey(job), store.FormerPrefix(job), WorkerKey(job, ""), dataPrefix(job), "shard." + job + "."} {
		entries, err := a.List(ctx, kind)
		if err != nil {
			return fmt.Errorf("keys of deleted job %q: %w", job, err)
		}
		for _, e := range entries {
			if e.Key == kind || strings.HasSuffix(kind, ".") {
				ops = append(ops, authority.Op{Key: e.Key, Expect: e.Revision, Delete: true})
			}
		}
	}
	if _, err := a.Get(ctx, JobKey(job)); !errors.Is(err, authority.ErrNotFound) {
		return err
	}
	for batch := range slices.Chunk(ops, authority.MaxBatch) {
		if _, err := a.Batch(ctx, batch); errors.Is(err, authority.ErrConflict) {
			return sweep(ctx, a, job) // another process sweeps, too
		} else if err != nil {
			return fmt.Errorf("keys of deleted job %q: %w", job, err)
		}
	}
	return nil
}

// Purge waits until the given servers have stopped a deleted job and removed its files, or until ctx is done. The error
// names the servers that did not finish.
func Purge(ctx context.Context, nc *nats.Conn, servers []string, job string) error {
	errs := make([]error, len(servers))
	var all sync.WaitGroup
	for i, name := range servers {
		all.Go(func() {
			for done := false; !done && errs[i] == nil; Sleep(ctx, 20*time.Millisecond) {
				errs[i] = Ask(ctx, nc, name, "purge", []byte(job), &done)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
