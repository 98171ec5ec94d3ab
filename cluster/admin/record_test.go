package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"tributary/cluster/authority"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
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

// formerly reads decisions as these programs did.
func formerly(ctx context.Context, a authority.Authority, job string) (n int, err error) {
	entries, err := a.List(ctx, "log."+job+".")
	for _, e := range entries {
		d, derr := ledger.Decode(e.Value)
		if derr != nil {
			return n, derr
		}
		if n++; d.N != uint64(n) {
			return n, errors.New("a gap")
		}
	}
	return n, err
}

// Former decisions are replaced by a record, also if that is broken off, and earlier programs
// refuse what they find at each moment: none of them begins the job anew.
func TestReplace(t *testing.T) {
	for _, n := range []int{0, 1, 2, 5, 2500} {
		a, ctx := authority.NewMemory(nil), t.Context()
		var ds []*ledger.Decision
		for i := range n {
			ds = append(ds, &ledger.Decision{Kind: ledger.Close, Step: uint64(i)})
		}
		former(t, a, "j", ds...)
		s, err := ReadDecided(ctx, a, "j", ledger.State{})
		if err != nil || s.Sum().N != uint64(n) {
			t.Fatalf("%d decisions: %+v, %v", n, s, err)
		}
		rec := ledger.Sum(ledger.State{}, append(ds, &ledger.Decision{N: uint64(n) + 1, Kind: ledger.Finish}))
		revision, err := s.Replace(ctx, a, "j", rec.Encode())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := formerly(ctx, a, "j"); err == nil {
			t.Errorf("%d decisions: an earlier program goes on before all of them are dropped", n)
		}
		if _, err := s.Replace(ctx, a, "j", rec.Encode()); !errors.Is(err, authority.ErrConflict) {
			t.Errorf("replaced twice: %v", err)
		}
		if err := DropFormer(ctx, a, "j"); err != nil {
			t.Fatal(err)
		}
		if _, err := formerly(ctx, a, "j"); err == nil {
			t.Errorf("%d decisions: an earlier program goes on", n)
		}
		entries, err := a.List(ctx, "")
		if err != nil || len(entries) != 2 {
			t.Errorf("%d decisions: %d keys stay, %v", n, len(entries), err)
		}
		if s, err = ReadDecided(ctx, a, "j", ledger.State{}); err != nil || s.Revision != revision || !s.Sum().Finished {
			t.Errorf("%d decisions: %+v, %v", n, s, err)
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

// The coordinator may write a job's first record just after a reader has found none.
func TestReadWhileFirstRecordIsWritten(t *testing.T) {
	for _, ds := range [][]*ledger.Decision{nil, {{Kind: ledger.Close}, {Kind: ledger.Close, Step: 1}, {Kind: ledger.Close, Step: 2}}} {
		a, ctx := authority.NewMemory(nil), t.Context()
		former(t, a, "j", ds...)
		rec := ledger.Sum(ledger.State{}, append(ds, &ledger.Decision{N: uint64(len(ds)) + 1, Kind: ledger.Finish}))
		write := func() {
			s, err := ReadDecided(ctx, a, "j", ledger.State{})
			if err == nil {
				_, err = s.Replace(ctx, a, "j", rec.Encode())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if s, err := ReadDecided(ctx, busyStore{a, write}, "j", ledger.State{}); err != nil || !s.Sum().Finished {
			t.Errorf("with %d former decisions, the reader misses the record: %v", len(ds), err)
		}
	}
}
