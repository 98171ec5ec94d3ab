package store

import (
	"context"
	"errors"
	"fmt"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
)

// The decisions of a job are stored as one value, its decision record, which each decision replaces.

// withheld is stored in place of the decision record of a halted job that had none; see [HaltOutdated]. It reads as no
// record, and makes the write of a first record fail.
const withheld = "null"

// Decided holds a job's decision record as it was read from the store, with its revision.
type Decided struct {
	*ledger.Record        // nil if the job has no decisions yet
	Revision       uint64 // of the record; 0: there is none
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
		ds, formerErr := readFormer(ctx, a, job)
		if formerErr != nil && !errors.Is(formerErr, ledger.ErrDecision) {
			return nil, formerErr
		}
		// A coordinator may have converted them meanwhile.
		if e, err = a.Get(ctx, RecordKey(job)); errors.Is(err, authority.ErrNotFound) {
			return &Decided{Record: ledger.Sum(first, ds)}, formerErr
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read decisions of %q: %w", job, err)
	}
	if string(e.Value) == withheld {
		return &Decided{}, nil
	}
	s := &Decided{Revision: e.Revision}
	if s.Record, err = ledger.DecodeRecord(e.Value); err != nil {
		return s, fmt.Errorf("%s: %w", e.Key, err)
	}
	s.Keep = first.Keep
	return s, nil
}

// Replacement returns the store operation that writes record as the job's decision record if the stored one is still s.
func (s *Decided) Replacement(job string, record []byte) authority.Op {
	return authority.Op{Key: RecordKey(job), Value: record, Expect: s.Revision}
}

// Replace carries out [Decided.Replacement], and returns the new revision.
func (s *Decided) Replace(ctx context.Context, a authority.Authority, job string, record []byte) (revision uint64, err error) {
	return a.CAS(ctx, s.Replacement(job, record))
}

// Withdrawal returns the store operations that delete a job's decisions. They leave room for three more in a batch.
func (s *Decided) Withdrawal(ctx context.Context, a authority.Authority, job string) (ops []authority.Op, err error) {
	if s.Revision > 0 {
		ops = append(ops, authority.Op{Key: RecordKey(job), Delete: true, Expect: s.Revision})
	}
	former, err := formerDeletions(ctx, a, job)
	ops = append(ops, former...)
	return ops[:min(len(ops), authority.MaxBatch-3)], err
}
