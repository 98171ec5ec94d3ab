package ctl

import (
	"context"
	"fmt"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/comm"
)

// RemoveCmd is the command `remove`, which takes a site out of a federated job.
type RemoveCmd struct {
	Job  string `arg:"" help:"Name of the job, or the folder of its run."`
	Site string `arg:"" help:"Name of the site. It cannot register under that name again."`
	follow.ClusterFlags
}

// Run removes the site from the job's registered clients, so that another site can register in its place.
func (c *RemoveCmd) Run(ctx context.Context) error {
	if _, err := locate(&c.ClusterFlags, query{job: &c.Job, instead: startAgain}); err != nil {
		return err
	}
	if err := comm.ValidToken(c.Site); err != nil {
		return fmt.Errorf("the site's name %w", err)
	}
	return c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(ctx, a, c.Job)
		if err == nil {
			err = admin.RemoveSite(ctx, link.NATS(), rec, c.Site, true)
		}
		if err == nil {
			fmt.Fprintf(cli.Out, "%s is removed from job %q, and a new site can replace it; its earlier updates stay in the model\n", c.Site, c.Job)
		}
		return err
	})
}
