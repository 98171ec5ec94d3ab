package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/internal/server/coord"
	"tributary/internal/server/store"
)

// mixed returns the first of the given nodes whose lease shows versions that are incompatible with this node's for the
// job, and the reason. It ignores nodes without a lease.
func (r *jobRun) mixed(ctx context.Context, nodes []string) (server string, why error) {
	servers, err := store.Servers(ctx, r.node.opts.Auth)
	if err != nil {
		return "", nil // without the store, no decision can be made anyway
	}
	for _, s := range servers {
		if slices.Contains(nodes, s.Name) {
			if why := s.Versions.Check("server "+s.Name, "server "+r.node.opts.Name, r.pipe.Federated); why != nil {
				return s.Name, why
			}
		}
	}
	return "", nil
}

// mayLead reports whether this node is the job's coordinator or may propose to become it. It may replace only the
// coordinator that its host found silent. It never replaces a live coordinator of an incompatible version, whose
// servers would lose the job.
func (d *coordDriver) mayLead(ctx context.Context, from *store.Decided) bool {
	leader := cmp.Or(from.Sum().Leader, d.job.rec.Coordinator)
	if d.candidate.Store(leader != d.job.node.opts.Name); !d.candidate.Load() {
		return true
	}
	_, why := d.job.mixed(ctx, []string{leader})
	return leader == d.former && why == nil
}

// warnMixed logs a warning if the job's initial coordinator has an incompatible version, which keeps this server out of
// the job.
func (r *jobRun) warnMixed(ctx context.Context) {
	if _, why := r.mixed(ctx, []string{r.rec.Coordinator}); why != nil {
		r.log.Warn("the job's shards cannot start on this server", "err", why)
	}
}

// askVersions checks, at most once a second, whether silent shard owners run an incompatible version, and reports such
// an owner to the coordinator. Only one check runs at a time, because each retries for long while the store is lost.
func (d *coordDriver) askVersions(ctx context.Context, g *errgroup.Group) {
	unheard := d.c.Unheard(d.now())
	if len(unheard) == 0 || d.now()-d.versionsAt < time.Second || d.asking.Swap(true) {
		return
	}
	d.versionsAt = d.now()
	g.Go(func() error {
		defer d.asking.Store(false)
		if server, why := d.job.mixed(ctx, unheard); why != nil {
			d.later(ctx, func() []coord.Out { return d.c.Mixed(server, why, d.now()) })
		}
		return nil
	})
}
