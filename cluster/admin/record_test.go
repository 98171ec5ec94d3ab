package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/server/store"
	"tributary/job"
	"tributary/job/plan"
)

// A job whose decisions could outgrow a message is refused when it is submitted.
func TestDecides(t *testing.T) {
	p := &plan.Pipeline{Spec: &job.Spec{Name: "large"}, Terms: protocol.Terms{Ranks: 4096, Shards: 4, Closing: round.Closing{Who: round.Decided}}}
	if err := p.CheckLedgerSize(); err != nil {
		t.Error(err)
	}
	p.Staleness = 20
	if err := p.CheckLedgerSize(); err == nil || !strings.Contains(err.Error(), "use fewer ranks") {
		t.Errorf("got %v", err)
	}
}

// former stores decisions one by one, as programs up to commit adb19cc did.
func former(t *testing.T, a authority.Authority, job string, ds ...*ledger.Decision) {
	t.Helper()
	for i, d := range ds {
		d.N = uint64(i + 1)
		if _, err := a.CAS(t.Context(), authority.Op{Key: fmt.Sprintf("log.%s.%010d", job, d.N), Value: d.Encode()}); err != nil {
			t.Fatal(err)
		}
	}
}

// migrate does what a coordinator does at its start, and returns the number of decisions that it has converted.
func migrate(t *testing.T, a authority.Authority) (kept int) {
	t.Helper()
	s, err := ReadDecided(t.Context(), a, "j", ledger.State{})
	if err == nil {
		err = s.Migrate(t.Context(), a, "j", func(ds []*ledger.Decision) error { kept = len(ds); return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	return kept
}

func TestFormerDecisionsBecomeOneRecord(t *testing.T) {
	for _, n := range []int{1, 2, 5, 2500} {
		a, ctx := authority.NewMemory(nil), t.Context()
		var ds []*ledger.Decision
		for i := range n {
			ds = append(ds, &ledger.Decision{Kind: ledger.Close, Step: uint64(i)})
		}
		former(t, a, "j", ds...)
		before, err := ReadDecided(ctx, a, "j", ledger.State{})
		if err != nil || before.Sum().N != uint64(n) {
			t.Fatalf("%d decisions: %+v, %v", n, before, err)
		}
		if kept := migrate(t, a); kept != n {
			t.Errorf("%d of %d decisions are kept", kept, n)
		}
		if _, err := before.Replace(ctx, a, "j", before.Encode()); !errors.Is(err, authority.ErrConflict) {
			t.Errorf("a stale reader replaces the record: %v", err)
		}
		if _, err := a.CAS(ctx, authority.Op{Key: "log.j.0000000002", Value: []byte(`"the marker of release 0.10.0"`)}); err != nil {
			t.Fatal(err)
		}
		if kept := migrate(t, a); kept != 0 {
			t.Errorf("%d decisions are converted again", kept)
		}
		if entries, err := a.List(ctx, ""); err != nil || len(entries) != 1 {
			t.Errorf("%d decisions: %d keys stay, %v", n, len(entries), err)
		}
		if s, err := ReadDecided(ctx, a, "j", ledger.State{}); err != nil || s.Revision == 0 || s.Sum().N != uint64(n) {
			t.Errorf("%d decisions: %+v, %v", n, s, err)
		}
	}
}

// Of the halt of a job without decisions and the write of its first record, only the earlier succeeds.
func TestHaltExcludesTheFirstRecord(t *testing.T) {
	for _, haltsFirst := range []bool{true, false} {
		a, ctx := authority.NewMemory(nil), t.Context()
		revision, err := a.CAS(ctx, authority.Op{Key: JobKey("j"), Value: []byte("{}")})
		if err != nil {
			t.Fatal(err)
		}
		write := func() error {
			_, err := new(Decided).Replace(ctx, a, "j", ledger.Sum(ledger.State{}, []*ledger.Decision{{N: 1, Kind: ledger.Finish}}).Encode())
			return err
		}
		halt := func() error {
			return store.HaltOutdated(ctx, a, authority.Entry{Key: JobKey("j"), Revision: revision}, new(Decided), store.LostJob{})
		}
		first, second := write, halt
		if haltsFirst {
			first, second = halt, write
		}
		if err, late := first(), second(); err != nil || !errors.Is(late, authority.ErrConflict) {
			t.Errorf("halts first %v: %v, and then %v", haltsFirst, err, late)
		}
		if s, err := ReadDecided(ctx, a, "j", ledger.State{}); err != nil || (s.Revision == 0) != haltsFirst {
			t.Errorf("halts first %v: read %+v, %v", haltsFirst, s, err)
		}
	}
}

// busyStore calls beforeList before it lists keys.
type busyStore struct {
	authority.Authority
	beforeList func()
}

func (s busyStore) List(ctx context.Context, prefix string) ([]authority.Entry, error) {
	s.beforeList()
	return s.Authority.List(ctx, prefix)
}

// The coordinator may convert a job's decisions just after a reader has found no record.
func TestReadWhileDecisionsAreConverted(t *testing.T) {
	a := authority.NewMemory(nil)
	former(t, a, "j", &ledger.Decision{Kind: ledger.Close}, &ledger.Decision{Kind: ledger.Finish})
	if s, err := ReadDecided(t.Context(), busyStore{a, func() { migrate(t, a) }}, "j", ledger.State{}); err != nil || !s.Sum().Finished {
		t.Errorf("the reader misses the record: %v", err)
	}
}
