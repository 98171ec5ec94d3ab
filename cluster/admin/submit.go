// Package admin is what programs that are no server ask of a cluster: they submit, amend and
// resume jobs, and see how these and the servers stand. Workers that make their own job carry
// it, so it needs no server's code.
//
// Its API may change.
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
	"tributary/cluster/place"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
)

// Errors of jobs in the authority.
var (
	// ErrExists: another job of the name was submitted before.
	ErrExists = errors.New("another job of this name exists")
	// ErrNoJob: no job of the name was submitted.
	ErrNoJob = errors.New("no such job")
)

// Submit places a job's shards on the live nodes and creates its record, which
// starts it. Submitting the same job again changes nothing and returns the
// record that stands. The name of a job that
// was stopped or halted before it began is free.
func Submit(ctx context.Context, a authority.Authority, rec *job.Record) (*job.Record, error) {
	return SubmitFrom(ctx, a, rec, nil)
}

// SubmitFrom is [Submit] for a job that begins with first, if it is not nil. Of several
// processes that submit the same job one sends the parameters. The others wait for the
// record, or for their turn.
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
		if err := sweep(ctx, a, rec.Name); err != nil { // a deletion may have been broken off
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
			continue // another process may go on in its place
		}
		return made, err
	}
}

// placeJob gives a new job its submission ID and its servers, and compiles it for those.
func placeJob(ctx context.Context, a authority.Authority, rec *job.Record) (*job.Record, *plan.Pipeline, error) {
	placed := *rec
	placed.Owners, placed.Submission = nil, job.NewSubmissionID(time.Now(), rand.Uint64())
	nodes, pipe, err := takers(ctx, a, &placed)
	if err != nil {
		return nil, nil, err
	}
	nodes = place.Ranked(rec.Name, place.Coordinator, nodes)[:pipe.Servers]
	placed.Owners = place.Shards(rec.Name, pipe.Shards, nodes, nil)
	placed.Coordinator = nodes[0]
	return &placed, pipe, cmp.Or(fits(a, &placed), decides(pipe))
}

// takers are the servers that can take a job. For one that wants all it notes in rec how many: as many as
// have the memory for their share.
func takers(ctx context.Context, a authority.Authority, rec *job.Record) ([]string, *plan.Pipeline, error) {
	if rec.Spec.Servers == 0 {
		all, _ := Able(ctx, a, rec.Spec, 1, 0) // why there is none is said below
		rec.Servers = max(1, len(all))
	}
	for first := error(nil); ; rec.Servers-- {
		pipe, err := plan.Compile(rec)
		if err != nil {
			return nil, nil, cmp.Or(first, err)
		}
		each, _ := pipe.Processes()
		nodes, err := Able(ctx, a, rec.Spec, pipe.Servers, each)
		if err == nil {
			return nodes, pipe, nil
		}
		if first = cmp.Or(first, fmt.Errorf("submit %q: %w", rec.Name, err)); rec.Servers <= 1 {
			return nil, nil, first
		}
	}
}

// CheckShards returns an error if a job cannot go on with so many shards.
func CheckShards(p *plan.Pipeline, shards int) error {
	if err := p.CheckShards(shards); err != nil {
		return err
	}
	return decides(p.On(shards))
}

// decides returns an error if the record of a job's decisions could outgrow one message of a
// stock NATS server: the job would stand still then.
func decides(p *plan.Pipeline) error {
	const headers = 4 << 10
	n := ledger.Most(p.Ranks, p.Shards, p.Recent(), p.Spec.Draws())
	if n+headers <= ledger.MaxRecordBytes {
		return nil
	}
	return fmt.Errorf("submit %q: what %d ranks on %d shards decide could take %d bytes, and a NATS server takes %d in one message: want fewer ranks, fewer shards or less staleness", p.Spec.Name, p.Ranks, p.Shards, n, ledger.MaxRecordBytes)
}

// fits says why the authority would not take a record: better before parameters are sent.
func fits(a authority.Authority, rec *job.Record) error {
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

// create creates the record of a job that was placed, unless err says why it was not.
func create(ctx context.Context, a authority.Authority, rec, placed *job.Record, err error) (*job.Record, error) {
	if err != nil {
		return nil, err
	}
	b, err := placed.Encode()
	if err != nil {
		return nil, err
	}
	if _, err := a.CAS(ctx, authority.Op{Key: JobKey(rec.Name), Value: b}); err != nil {
		// Somebody was faster, or the answer was lost: what stands now counts.
		old, gerr := Job(ctx, a, rec.Name)
		if gerr != nil {
			return nil, fmt.Errorf("submit %q: %w", rec.Name, err)
		}
		return sameJob(old, rec)
	}
	return placed, nil
}

// withdraw deletes a job that was stopped before it began, if there is one, with its
// decisions.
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
	ops, err := s.withdrawal(ctx, a, name)
	if err != nil {
		return err
	}
	ops = append(ops, authority.Op{Key: e.Key, Delete: true, Expect: e.Revision})
	if _, err := a.Batch(ctx, ops); err != nil {
		return fmt.Errorf("withdraw the job of this name that never began: %w", err)
	}
	return nil
}

// Anew has a job that was stopped or halted before it began wait for its workers as if it
// had been submitted just now, on the same servers: a worker that joins must not hear of its end.
func Anew(ctx context.Context, a authority.Authority, rec *job.Record) error {
	b, err := rec.Encode()
	if err != nil {
		return err
	}
	if err := withdraw(ctx, a, rec.Name); err != nil {
		return err
	}
	if _, err := a.CAS(ctx, authority.Op{Key: JobKey(rec.Name), Value: b}); err != nil {
		return fmt.Errorf("job %q was withdrawn and not submitted again: %w", rec.Name, err)
	}
	return nil
}

// sameJob returns old if rec describes the same job, placement apart.
func sameJob(old, rec *job.Record) (*job.Record, error) {
	rec = rec.Like(old)
	if err := old.SameData(rec.Data); err != nil && reflect.DeepEqual(old.Spec, rec.Spec) {
		return nil, fmt.Errorf("submit %q: %w", rec.Name, err)
	}
	there, here := *old, *rec
	there.Owners, there.Coordinator, here.Owners, here.Coordinator = nil, "", nil, ""
	there.Began, here.Began, here.Servers = nil, nil, there.Servers
	if here.Initial == "" {
		here.Initial = old.Initial // the values are where they were stored
	}
	if old.Data == nil {
		here.Data = nil // a record of an earlier version
	}
	if !there.Same(&here) {
		return nil, fmt.Errorf("submit %q: %w: choose another with --set name=…", rec.Name, ErrExists)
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

// Jobs returns the records of all jobs, sorted by name. A record that cannot be
// read is left out and reported in the error, beside the others.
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
