package node

import (
	"context"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
)

// Decide makes a decision as a coordinator does.
func Decide(ctx context.Context, a authority.Authority, job string, d *ledger.Decision) error {
	s, err := admin.ReadDecided(ctx, a, job, ledger.State{})
	if err != nil {
		return err
	}
	rec := ledger.Sum(ledger.State{}, []*ledger.Decision{d})
	if s.Record != nil {
		rec = s.With(d)
	}
	_, err = s.Replace(ctx, a, job, rec.Encode())
	return err
}
