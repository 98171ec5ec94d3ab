package follow

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
)

// leases has the revision of each server's lease at one moment, as a fencing token. It is nil if they are unknown.
type leases map[string]uint64

// healthPatience is how long a command waits for a silent server before it begins.
const healthPatience = time.Second

// liveLeases returns the leases of the servers that run jobs. It asks them, because a lease outlasts a killed server.
func liveLeases(ctx context.Context, a authority.Authority, ask admin.Requester) leases {
	names := slices.Collect(maps.Keys(readLeases(ctx, a)))
	answers := make([]struct{ Jobs []string }, len(names))
	limited, cancel := context.WithTimeout(ctx, healthPatience)
	defer cancel()
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() { _ = ask(limited, name, "health", nil, &answers[i]) }) // A silent server names no jobs.
	}
	asking.Wait()
	live := readLeases(ctx, a) // A new process takes its lease before it runs jobs, so these belong to the answers.
	for i, name := range names {
		if len(answers[i].Jobs) == 0 {
			delete(live, name)
		}
	}
	return live
}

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

// hadLostShard reports whether a shard's state was already lost when the leases were read, because its servers had
// restarted, or were down and have stayed away. The placements are from before and after the rollback.
func (l leases) hadLostShard(before, after ledger.Placement) bool {
	if l == nil {
		return false
	}
	hadRestarted := func(old ledger.Server) bool {
		revision, leased := l[old.Node]
		return slices.ContainsFunc(after.Servers, func(next ledger.Server) bool {
			return next.Node == old.Node && next.Process > old.Process && (next.Process <= revision || !leased)
		})
	}
	hadState := func(old ledger.Server) bool { return after.Has(old.Node) && !hadRestarted(old) }
	wasUp := func(old ledger.Server) bool {
		_, leased := l[old.Node]
		return leased || after.Has(old.Node)
	}
	for k := range before.Owners {
		pair := before.Pair(k)
		if !slices.ContainsFunc(pair, wasUp) || slices.ContainsFunc(pair, hadRestarted) && !slices.ContainsFunc(pair, hadState) {
			return true
		}
	}
	return false
}
