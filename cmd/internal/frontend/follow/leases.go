package follow

import (
	"context"
	"slices"
	"strings"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/ledger"
)

// leases has the revision of each server's lease at one moment, as a fencing token. It is nil if they are unknown.
type leases map[string]uint64

func readLeases(ctx context.Context, a authority.Authority) leases {
	entries, err := a.List(ctx, admin.NodePrefix)
	offset, unread := admin.TokenOffset(ctx, a)
	if err != nil || unread != nil { // The command reports a store that does not answer.
		return nil
	}
	all := leases{}
	for _, e := range entries {
		all[strings.TrimPrefix(e.Key, admin.NodePrefix)] = e.Revision + offset
	}
	return all
}

// hadLostShard reports whether a restart had already destroyed a shard's state when the leases were read. The
// placements are from before and after the rollback.
func (l leases) hadLostShard(before, after ledger.Placement) bool {
	hadRestarted := func(old ledger.Server) bool {
		revision, leased := l[old.Node]
		return slices.ContainsFunc(after.Servers, func(next ledger.Server) bool {
			return next.Node == old.Node && next.Process > old.Process && (next.Process <= revision || !leased)
		})
	}
	hadState := func(old ledger.Server) bool { return after.Has(old.Node) && !hadRestarted(old) }
	for k := range before.Owners {
		if pair := before.Pair(k); l != nil && slices.ContainsFunc(pair, hadRestarted) && !slices.ContainsFunc(pair, hadState) {
			return true
		}
	}
	return false
}
