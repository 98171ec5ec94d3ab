package store

import (
	"context"
	"fmt"
	"slices"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
)

// Programs up to commit adb19cc stored each decision of a job under its own key. [ReadDecided] sums those into a record,
// and [Decided.Migrate] stores it. Releases up to 0.10.0 left a marker under one such key beside every record.

// FormerPrefix returns the prefix of the keys under which the first releases kept a job's decisions.
func FormerPrefix(job string) string { return "log." + job + "." }

// readFormer returns the decisions that a job has under separate keys.
func readFormer(ctx context.Context, a authority.Authority, job string) (ds []*ledger.Decision, err error) {
	entries, err := a.List(ctx, FormerPrefix(job))
	if err != nil {
		return nil, fmt.Errorf("read decisions of %q: %w", job, err)
	}
	for i, e := range entries {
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

// formerDeletions returns the store operations that delete the keys below [FormerPrefix].
func formerDeletions(ctx context.Context, a authority.Authority, job string) (ops []authority.Op, err error) {
	entries, err := a.List(ctx, FormerPrefix(job))
	if err != nil {
		return nil, fmt.Errorf("former decisions of %q: %w", job, err)
	}
	for _, e := range entries {
		ops = append(ops, authority.Op{Key: e.Key, Delete: true, Expect: e.Revision})
	}
	return ops, nil
}

// Migrate stores s as the job's decision record if it was read from separate keys, and deletes all such keys. The record
// keeps only the resulting state, so Migrate first passes the decisions to keep. It also completes an interrupted
// migration.
func (s *Decided) Migrate(ctx context.Context, a authority.Authority, job string, keep func([]*ledger.Decision) error) error {
	ops, err := formerDeletions(ctx, a, job)
	if err != nil || len(ops) == 0 {
		return err
	}
	if s.Revision == 0 {
		ds, err := readFormer(ctx, a, job)
		if err == nil {
			err = keep(ds)
		}
		if err == nil { // A withdrawal of the job deletes the first key too, so only one of the two succeeds.
			s.Revision, err = a.Batch(ctx, []authority.Op{ops[0], s.Replacement(job, s.Encode())})
		}
		if err != nil {
			return fmt.Errorf("convert the decisions of an earlier version: %w", err)
		}
		ops = ops[1:]
	}
	for batch := range slices.Chunk(ops, authority.MaxBatch) {
		if _, err := a.Batch(ctx, batch); err != nil {
			return fmt.Errorf("drop former decisions of %q: %w", job, err)
		}
	}
	return nil
}
