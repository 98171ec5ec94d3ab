// Package admin is the administrative client of a cluster. It submits, amends, resumes, restores and deletes jobs, and
// queries the status of jobs and servers. Workers that submit their own job link it, so it imports no server code.
package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"time"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/server/place"
	"tributary/job"
	"tributary/job/plan"
)

// These errors concern the jobs in the store.
var (
	// ErrExists is returned if a different job with the same name was submitted before.
	ErrExists = errors.New("another job of this name exists")
	// ErrNoJob is returned if the store has no job with the given name.
	ErrNoJob = errors.New("no such job")
)

// Submit places a job's shards on the live nodes and writes its record to the store, which starts the job. Submitting
// the same job again changes nothing and returns the stored record. A job that was stopped or halted before it began is
// replaced.
func Submit(ctx context.Context, a authority.Authority, rec *job.Record) (*job.Record, error) {
	return SubmitFrom(ctx, a, rec, nil)
}

// SubmitFrom is like [Submit], but first uploads the initial parameters in first, unless it is nil. If several
// processes submit the same job, one of them uploads. The others wait for the job's record, or take over if that
// process fails.
func SubmitFrom(ctx context.Context, a authority.Authority, rec *job.Record, first *First) (*job.Record, error) {
	if _, err := plan.CompileAlone(rec); err != nil {
		return nil, err
	}
	if err := withdraw(ctx, a, rec.Name); err != nil {
		return nil, err
	}
	for {
		if old, err := Job(ctx, a, rec.Name); err == nil {
			return sameJob(old, rec)
		} else if !errors.Is(err, ErrNoJob) {
			return nil, err
		}
		if err := sweep(ctx, a, rec.Name); err != nil { // a deletion may have been interrupted
			return nil, err
		}
		placed, pipe, err := placeJob(ctx, a, rec)
		if err := CheckLost(ctx, a, rec.Name); err != nil { // the servers found have reserved their names by now
			return nil, err
		}
		if err != nil || first == nil {
			return create(ctx, a, rec, placed, err)
		}
		turn, err := first.turn(ctx, a, rec.Name)
		if err != nil {
			return nil, err
		}
		if turn == nil {
			continue
		}
		placed, err = first.submit(turn.ctx, a, placed, pipe)
		made, err := create(turn.ctx, a, rec, placed, err)
		first.made = err == nil && made == placed
		turn.end()
		if err != nil && errors.Is(context.Cause(turn.ctx), authority.ErrLeaseLost) {
			first.lostTurn(ctx, a, rec.Name)
			continue // another process may take over the upload
		}
		return made, err
	}
}

// placeJob gives a new job its submission ID and its servers, and compiles it for those.
func placeJob(ctx context.Context, a authority.Authority, rec *job.Record) (*job.Record, *plan.Pipeline, error) {
	if err := rec.CheckPrivateSchema(); err != nil {
		return nil, nil, err
	}
	placed := *rec
	placed.Owners, placed.Submission = nil, job.NewSubmissionID(time.Now(), rand.Uint64())
	placed.Resolve()
	nodes, pipe, err := chooseServers(ctx, a, &placed)
	if err != nil {
		return nil, nil, err
	}
	nodes = place.Ranked(rec.Name, place.Coordinator, nodes)[:pipe.Servers]
	var takers []place.Node
	for _, name := range nodes {
		takers = append(takers, place.Node{Name: name, Room: pipe.Shards})
	}
	placed.Owners = place.Stripes(rec.Name, pipe.Layout.ShardSizes(pipe.Shards), takers, nil)
	placed.Coordinator = nodes[0]
	return &placed, pipe, cmp.Or(checkJobSize(a, &placed), pipe.CheckLedgerSize())
}

// chooseServers returns the servers that can run the job, and its compiled pipeline. If the job does not specify a
// number of servers, it sets rec.Servers to the largest number that have the memory for their share.
func chooseServers(ctx context.Context, a authority.Authority, rec *job.Record) ([]string, *plan.Pipeline, error) {
	var uncounted error // The loop reports this error, unless it was temporary.
	if rec.Spec.Servers == 0 {
		var all []string
		all, uncounted = EligibleServers(ctx, a, rec.Spec, 1, 0)
		rec.Servers = max(1, rec.Spec.Replicas, len(all))
	}
	for first := error(nil); ; rec.Servers-- {
		pipe, err := plan.Compile(rec)
		if err != nil {
			return nil, nil, cmp.Or(first, err)
		}
		each, _ := pipe.Processes()
		nodes, err := EligibleServers(ctx, a, rec.Spec, pipe.Servers, each)
		if err == nil && uncounted != nil { // Otherwise the job would use only one of the servers.
			return chooseServers(ctx, a, rec)
		}
		if err == nil {
			return nodes, pipe, nil
		}
		if first = cmp.Or(first, fmt.Errorf("submit %q: %w", rec.Name, err)); rec.Servers <= max(1, rec.Spec.Replicas) {
			return nil, nil, first
		}
	}
}

// checkJobSize returns an error if the job's record is too large for the store. The check runs before the initial
// parameters are uploaded.
func checkJobSize(a authority.Authority, rec *job.Record) error {
	limited, ok := a.(authority.Limited)
	if !ok {
		return nil
	}
	b, err := rec.Encode()
	if most := limited.MaxValue(); err == nil && len(b) > most {
		err = fmt.Errorf("submit %q: the job's record has %d bytes, and this broker takes %d in one message: raise its max_payload, or give the job fewer tensors", rec.Name, len(b), most)
	}
	return err
}

// create writes the placed job's record to the store, or returns err if it is not nil. If the name is taken, it returns
// the stored record, provided that it describes the same job as rec.
func create(ctx context.Context, a authority.Authority, rec, placed *job.Record, err error) (*job.Record, error) {
	if err != nil {
		return nil, err
	}
	b, err := placed.Encode()
	if err != nil {
		return nil, err
	}
	if _, err := a.CAS(ctx, authority.Op{Key: JobKey(rec.Name), Value: b}); err != nil {
		// Another process was faster, or the reply was lost, so use the stored record.
		old, gerr := Job(ctx, a, rec.Name)
		if gerr != nil {
			return nil, fmt.Errorf("submit %q: %w", rec.Name, err)
		}
		return sameJob(old, rec)
	}
	return placed, nil
}

// withdraw deletes the named job and its decisions if it was stopped or halted before it began. Otherwise it does
// nothing.
func withdraw(ctx context.Context, a authority.Authority, name string) error {
	e, err := a.Get(ctx, JobKey(name))
	if errors.Is(err, authority.ErrNotFound) || errors.Is(err, authority.ErrBadKey) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("job %q: %w", name, err)
	}
	s, err := ReadDecided(ctx, a, name, ledger.State{})
	if err != nil {
		return err
	}
	if led := s.Sum(); !led.Stopped && !led.Halted || led.Timeline > 0 {
		return nil
	}
	ops, err := s.Withdrawal(ctx, a, name)
	if err != nil {
		return err
	}
	ops = append(ops, authority.Op{Key: e.Key, Delete: true, Expect: e.Revision})
	if _, err := a.Batch(ctx, ops); err != nil {
		return fmt.Errorf("withdraw the job of this name that never began: %w", err)
	}
	return nil
}

// Restart resubmits a job that was stopped or halted before it began, on the same servers. The job then waits for its
// workers like a new one, so a worker that joins is not told that it has ended.
func Restart(ctx context.Context, a authority.Authority, rec *job.Record) error {
	b, err := rec.Encode()
	if err != nil {
		return err
	}
	if old, err := Job(ctx, a, rec.Name); err == nil {
		if err := checkServersFor(ctx, a, old, rec); err != nil {
			return err
		}
	}
	if err := withdraw(ctx, a, rec.Name); err != nil {
		return err
	}
	if _, err := a.CAS(ctx, authority.Op{Key: JobKey(rec.Name), Value: b}); err != nil {
		return fmt.Errorf("job %q was withdrawn and not submitted again: %w", rec.Name, err)
	}
	return nil
}

// sameJob returns old if given describes the same job apart from its placement, and an error otherwise.
func sameJob(old, given *job.Record) (*job.Record, error) {
	rec, adopts := given.ReadLike(old)
	rec = rec.WithFormerDefaults(old)
	if err := old.SameData(rec.Data); err != nil && reflect.DeepEqual(old.Spec, rec.Spec) {
		return nil, fmt.Errorf("submit %q: %w", rec.Name, err)
	}
	there, here := *old, *rec
	there.Owners, there.Coordinator, here.Owners, here.Coordinator = nil, "", nil, ""
	there.Began, here.Began, here.Servers = nil, nil, there.Servers
	if here.Initial == "" {
		here.Initial = old.Initial // the initial parameters were uploaded before
	}
	if old.Data == nil {
		here.Data = nil // a record of an earlier version
	}
	if !there.Same(&here) {
		return nil, fmt.Errorf("submit %q: %w: choose another with --set name=…", rec.Name, ErrExists)
	}
	if adopts {
		given.Data.Open.Adopt(old)
	}
	return old, nil
}

// Job returns the record of one job, or ErrNoJob.
func Job(ctx context.Context, a authority.Authority, name string) (*job.Record, error) {
	e, err := a.Get(ctx, JobKey(name))
	if errors.Is(err, authority.ErrNotFound) || errors.Is(err, authority.ErrBadKey) {
		return nil, fmt.Errorf("%w: %q", ErrNoJob, name)
	}
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", name, err)
	}
	return job.DecodeRecord(e.Value)
}

// Jobs returns the records of all jobs, sorted by name. It skips unreadable records and reports them in the error,
// while still returning the others.
func Jobs(ctx context.Context, a authority.Authority) ([]*job.Record, error) {
	entries, err := a.List(ctx, JobPrefix)
	if err != nil {
		return nil, fmt.Errorf("list jobs: %w", err)
	}
	var recs []*job.Record
	var errs []error
	for _, e := range entries {
		r, err := job.DecodeRecord(e.Value)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", e.Key, err))
			continue
		}
		recs = append(recs, r)
	}
	return recs, errors.Join(errs...)
}

// CheckShards returns an error if the job cannot continue on the given number of shards.
func CheckShards(p *plan.Pipeline, shards int) error {
	if err := p.CheckShards(shards); err != nil {
		return err
	}
	return p.On(shards).CheckLedgerSize()
}
