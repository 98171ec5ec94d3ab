package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/admin"
	"tributary/cluster/node/coord"
)

// mixed looks among some nodes for one that cannot compute the job together with this one, by their
// leases. One without a lease is silent, or will soon have one.
func (r *jobRun) mixed(ctx context.Context, nodes []string) (server string, why error) {
	servers, err := admin.Servers(ctx, r.node.opts.Auth)
	if err != nil {
		return "", nil // nor can a decision be stored
	}
	for _, s := range servers {
		if slices.Contains(nodes, s.Name) {
			if why := s.Versions.Check("server "+s.Name, "server "+r.node.opts.Name, r.rec.Spec.IsFederated()); why != nil {
				return s.Name, why
			}
		}
	}
	return "", nil
}

// mayLead reports whether this coordinator is the job's, or may propose that. It does not take the place of
// another one than its host has missed, nor of a live one of another version, whose servers would lose
// their job.
func (d *coordDriver) mayLead(ctx context.Context, from *admin.Decided) bool {
	leader := cmp.Or(from.Sum().Leader, d.job.rec.Coordinator)
	if d.candidate.Store(leader != d.job.node.opts.Name); !d.candidate.Load() {
		return true
	}
	_, why := d.job.mixed(ctx, []string{leader})
	return leader == d.former && why == nil
}

// warnMixed logs if the job's first coordinator has another version, with which this server takes no part.
func (r *jobRun) warnMixed(ctx context.Context) {
	if _, why := r.mixed(ctx, []string{r.rec.Coordinator}); why != nil {
		r.log.Warn("the job's shards wait here", "err", why)
	}
}

// askVersions finds out, once a second, whether owners are unheard because they have another version.
func (d *coordDriver) askVersions(ctx context.Context, g *errgroup.Group) {
	unheard := d.c.Unheard(d.now())
	if len(unheard) == 0 || d.now()-d.versionsAt < time.Second {
		return
	}
	d.versionsAt = d.now()
	g.Go(func() error {
		if server, why := d.job.mixed(ctx, unheard); why != nil {
			d.later(ctx, func() []coord.Out { return d.c.Mixed(server, why, d.now()) })
		}
		return nil
	})
}
