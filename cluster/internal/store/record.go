package store

import (
	"context"
	"errors"
	"fmt"

	"tributary/cluster/authority"
	"tributary/ledger"
)

// The decisions of a job are stored as one value, its decision record, which each decision replaces. Programs up to
// commit adb19cc stored each decision under its own key. A marker that they reject is kept under one of those keys,
// because they would restart a job that seems to have no decisions.

// FormerKey returns the store key under which earlier releases kept a job's decision n.
func FormerKey(job string, n uint64) string { return fmt.Sprintf("log.%s.%010d", job, n) }

// FormerPrefix returns the prefix of every [FormerKey] of a job.
func FormerPrefix(job string) string { return "log." + job + "." }

// Refused is the marker that stops earlier releases. It is stored as decision 2, without a decision 1. An unreadable
// decision 1 would stop them too, but `tributary resume` of commit adb19cc would replace it and restart the job.
var Refused = []byte(`"The decisions of this job are in its ledger: a newer version runs it."`)

// Decided holds a job's decision record as it was read from the store, with its revision.
type Decided struct {
	*ledger.Record        // nil if the job has no decisions yet
	Revision       uint64 // of the record; 0: there is none
	former         []authority.Entry
}

// Sum returns the ledger state that results from all of the job's decisions. It returns an empty state if s is nil or
// has no record.
func (s *Decided) Sum() *ledger.State {
	if s == nil || s.Record == nil {
		return &ledger.State{}
	}
	return s.Record.Sum()
}

// ReadDecided reads a job's decisions from the store. first is the job's state before any decision. If the error wraps
// [ledger.ErrDecision], the stored value is corrupt, and the result still identifies it so that it can be replaced.
func ReadDecided(ctx context.Context, a authority.Authority, job string, first ledger.State) (*Decided, error) {
	e, err := a.Get(ctx, RecordKey(job))
	if errors.Is(err, authority.ErrNotFound) {
		s, formerErr := readFormer(ctx, a, job, first)
		if !errors.Is(formerErr, ledger.ErrDecision) {
			return s, formerErr
		}
		// The first record may have been written meanwhile, with its marker in place of a former decision.
		if e, err = a.Get(ctx, RecordKey(job)); errors.Is(err, authority.ErrNotFound) {
			return s, formerErr
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read decisions of %q: %w", job, err)
	}
	s := &Decided{Revision: e.Revision}
	if s.Record, err = ledger.DecodeRecord(e.Value); err != nil {
		return s, fmt.Errorf("%s: %w", e.Key, err)
	}
	s.Keep = first.Keep
	return s, nil
}

// readFormer reads a job's decisions in the format of earlier releases, which used one key per decision.
func readFormer(ctx context.Context, a authority.Authority, job string, first ledger.State) (*Decided, error) {
	entries, err := a.List(ctx, FormerPrefix(job))
	if err != nil {
		return nil, fmt.Errorf("read decisions of %q: %w", job, err)
	}
	s := &Decided{former: entries}
	ds, err := s.Former()
	if err == nil {
		s.Record = ledger.Sum(first, ds)
	}
	return s, err
}

// Former returns the decisions that an earlier release stored under separate keys and that have not been migrated to a
// record yet.
func (s *Decided) Former() ([]*ledger.Decision, error) {
	var ds []*ledger.Decision
	for i, e := range s.former {
		d, err := ledger.Decode(e.Value)
		if err == nil && d.N != uint64(i)+1 {
			err = fmt.Errorf("%w: number %d after %d", ledger.ErrDecision, d.N, i)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.Key, err)
		}
		ds = append(ds, d)
	}
	return ds, nil
}

// Replace writes record as the job's decision record if the stored one is still s, and returns the new revision. A
// job's first record is written atomically with a marker that stops earlier releases, and replaces the first decisions
// in their format.
func (s *Decided) Replace(ctx context.Context, a authority.Authority, job string, record []byte) (revision uint64, err error) {
	op := authority.Op{Key: RecordKey(job), Value: record, Expect: s.Revision}
	if s.Revision > 0 {
		return a.CAS(ctx, op)
	}
	second := authority.Op{Key: FormerKey(job, 2), Value: Refused}
	var ops []authority.Op
	for _, e := range s.former[:min(2, len(s.former))] {
		if e.Key == second.Key {
			second.Expect = e.Revision
		} else {
			ops = append(ops, authority.Op{Key: e.Key, Delete: true, Expect: e.Revision})
		}
	}
	return a.Batch(ctx, append(ops, second, op)) // the revision of the last one
}

// DropFormer deletes the decisions that an earlier release stored under separate keys. The job must already have a
// decision record.
func DropFormer(ctx context.Context, a authority.Authority, job string) error {
	entries, err := a.List(ctx, FormerPrefix(job))
	if err != nil {
		return fmt.Errorf("former decisions of %q: %w", job, err)
	}
	var ops []authority.Op
	for i, e := range entries {
		if e.Key != FormerKey(job, 2) {
			ops = append(ops, authority.Op{Key: e.Key, Delete: true, Expect: e.Revision})
		}
		if len(ops) == authority.MaxBatch || i == len(entries)-1 && len(ops) > 0 {
			if _, err := a.Batch(ctx, ops); err != nil {
				return fmt.Errorf("drop former decisions of %q: %w", job, err)
			}
			ops = ops[:0]
		}
	}
	return nil
}

// Withdrawal returns the store operations that delete a job's decisions.
func (s *Decided) Withdrawal(ctx context.Context, a authority.Authority, job string) ([]authority.Op, error) {
	entries := s.former
	var ops []authority.Op
	if s.Revision > 0 {
		ops = append(ops, authority.Op{Key: RecordKey(job), Delete: true, Expect: s.Revision})
		var err error
		if entries, err = a.List(ctx, FormerPrefix(job)); err != nil {
			return nil, fmt.Errorf("former decisions of %q: %w", job, err)
		}
	}
	for _, e := range entries[:min(len(entries), authority.MaxBatch-2)] {
		ops = append(ops, authority.Op{Key: e.Key, Delete: true, Expect: e.Revision})
	}
	return ops, nil
}

// Reopening returns the store operation that appends the decision d to the decisions of a job that has ended.
func (s *Decided) Reopening(job string, d *ledger.Decision) authority.Op {
	if len(s.former) > 0 { // the coordinator converts them
		return authority.Op{Key: FormerKey(job, d.N), Value: d.Encode()}
	}
	return authority.Op{Key: RecordKey(job), Value: s.With(d).Encode(), Expect: s.Revision}
}
