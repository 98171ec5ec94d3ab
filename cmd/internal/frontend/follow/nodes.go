package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// PlacedJob is a job's record with its current shard owners and coordinator, plus the placement of backup replicas.
type PlacedJob struct {
	*job.Record
	Now ledger.Placement
}

// Placements returns the jobs, and the servers that hold a lease, from the coordination store.
func Placements(ctx context.Context, a authority.Authority) (recs []PlacedJob, servers []admin.Server, err error) {
	all, rerr := admin.Jobs(ctx, a)
	for _, r := range all {
		placed := PlacedJob{Record: r}
		if s, err := admin.ReadDecided(ctx, a, r.Name, ledger.State{}); err == nil {
			r.Owners, r.Coordinator = s.Sum().Or(r.Owners).Nodes(), cmp.Or(s.Sum().Leader, r.Coordinator)
			placed.Now = s.Sum().Placement
		}
		recs = append(recs, placed)
	}
	servers, err = admin.Servers(ctx, a)
	return recs, servers, cmp.Or(rerr, err)
}

// Leased lists the servers of a cluster without gossip. A server that holds a lease is alive, unless the broker knows
// that it has gone: a lease outlasts a killed server. Any other server that a job is placed on is dead.
func Leased(ctx context.Context, nc *nats.Conn, servers []admin.Server, recs []PlacedJob) []gossip.Node {
	ctx, cancel := context.WithTimeout(ctx, healthPatience/4)
	defer cancel()
	all := make([]gossip.Node, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		all[i] = gossip.Node{Name: s.Name, Role: gossip.Server, State: gossip.Alive}
		asking.Go(func() {
			if errors.Is(admin.Ask(ctx, nc, s.Name, "health", nil, nil), nats.ErrNoResponders) {
				all[i].State = gossip.Dead
			}
		})
	}
	asking.Wait()
	for _, r := range recs {
		for _, name := range append([]string{r.Coordinator}, r.Owners...) {
			if !slices.ContainsFunc(all, func(n gossip.Node) bool { return n.Name == name }) {
				all = append(all, gossip.Node{Name: name, Role: gossip.Server, State: gossip.Dead})
			}
		}
	}
	slices.SortFunc(all, func(a, b gossip.Node) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Condition says whether a server is unfit or leaving. It returns "" if it is neither.
func Condition(s admin.Server) string {
	var words []string
	if s.Unfit != "" {
		words = append(words, "unfit: "+s.Unfit)
	}
	if s.Leaving {
		words = append(words, "leaving")
	}
	return strings.Join(words, ", ")
}
