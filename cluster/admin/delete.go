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
	"tributary/job"
	"tributary/ledger"
)

// DeletedPrefix begins the keys of tombstones, which tell servers that were absent of deleted
// jobs: files of that name from before the tombstone's revision are removed. So are those of the
// [DeletedSubmissions], because revisions repeat in a store that was put back from a backup.
const DeletedPrefix = "deleted."

// mostDeleted is how many submissions a tombstone names.
const mostDeleted = 64

// DeletedSubmissions returns the submissions that a tombstone names, the latest last.
func DeletedSubmissions(tombstone []byte) (ids []job.SubmissionID) {
	if json.Unmarshal(tombstone, &ids) != nil {
		return nil // earlier releases wrote an empty value
	}
	return ids
}

// tombstone returns the value of a job's tombstone: what the previous one named, and the submissions in the job's
// record and in its [LostKey]. Each of the values may be nil.
func tombstone(previous, record, lost []byte) []byte {
	ids := append(DeletedSubmissions(previous), decodeLost(lost).Submission)
	if rec, err := job.DecodeRecord(record); err == nil {
		ids = append(ids, rec.Submission)
	}
	ids = slices.DeleteFunc(ids, func(id job.SubmissionID) bool { return id == 0 })
	value, _ := json.Marshal(ids[max(0, len(ids)-mostDeleted):]) // IDs can be encoded
	return value
}

// ErrRunning: the job has not finished, stopped or halted.
var ErrRunning = errors.New("is running")

// Deletion deletes a job, unless it has changed since [PlanDeletion].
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
		return nil, fmt.Errorf("job %q %w: stop it first with ps stop %s; if it cannot stop, add --force", job, ErrRunning, job)
	}
	if s.Revision > 0 { // a resume meanwhile is a conflict
		d.ops = append(d.ops, authority.Op{Key: RecordKey(job), Expect: s.Revision, Delete: true})
	}
	return d, nil
}

// Do deletes the job. It then calls ended, which waits until no server writes for the job any
// more, and deletes the job's other keys.
func (d *Deletion) Do(ctx context.Context, a authority.Authority, ended func()) error {
	if len(d.ops) == 1 { // a batch cannot say that a key is absent
		if _, err := a.Get(ctx, JobKey(d.job)); err == nil {
			return fmt.Errorf("a job %q was submitted meanwhile; nothing was deleted", d.job)
		}
	}
	if _, err := a.Batch(ctx, d.ops); errors.Is(err, authority.ErrConflict) {
		return fmt.Errorf("job %q has changed meanwhile; nothing was deleted: look at ps status %s", d.job, d.job)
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
	for _, kind := range []string{RecordKey(job), HistoryKey(job), LostKey(job), formerPrefix(job), WorkerKey(job, ""), dataPrefix(job), "shard." + job + "."} {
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

// Purge waits until these servers have ended a deleted job and removed its files, or ctx ends.
// The error names those that have not.
func Purge(ctx context.Context, nc *nats.Conn, servers []string, job string) error {
	errs := make([]error, len(servers))
	var all sync.WaitGroup
	for i, name := range servers {
		all.Go(func() {
			for done := false; !done && errs[i] == nil; Pause(ctx, 20*time.Millisecond) {
				errs[i] = Ask(ctx, nc, name, "purge", []byte(job), &done)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
