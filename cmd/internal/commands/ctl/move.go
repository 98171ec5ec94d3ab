package ctl

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
	"tributary/job"
)

// DrainCmd is the command `drain`, which moves all shards, coordinators and checkpoints off a server.
type DrainCmd struct {
	Node string `arg:"" help:"Name of the server."`
	follow.ForceFlag
	follow.ClusterFlags `set:"timeout=5m"`
}

// Run marks the server as draining and waits until no job needs it.
func (c *DrainCmd) Run(ctx context.Context) error {
	return c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		recs, err := admin.Jobs(ctx, a)
		if err == nil {
			err = c.KeepSteps(ctx, link, a, recs, func(ctx context.Context) error { return c.drain(ctx, link, a, recs) })
		}
		if err != nil {
			return fmt.Errorf("drain: %w", err)
		}
		return nil
	})
}

// drain moves all jobs off the server. With --force it tries three times. If a job cannot write its checkpoint, the
// first attempt times out, and only then does [follow.ForceFlag.KeepSteps] make the job discard its unsaved steps.
// That wait starts over if the server turns unfit meanwhile, because the job then gets another coordinator.
func (c *DrainCmd) drain(ctx context.Context, link *cli.Link, a authority.Authority, recs []*job.Record) error {
	moved := slices.DeleteFunc(slices.Clone(recs), func(rec *job.Record) bool {
		decided, err := admin.ReadDecided(ctx, a, rec.Name, ledger.State{})
		return err == nil && !decided.Sum().Or(rec.Owners).Has(c.Node)
	})
	err := admin.Drain(ctx, link.NATS(), a, c.Node, cli.Waiting)
	for retries := 2; retries > 0 && err != nil && c.Force && ctx.Err() == nil; retries-- {
		err = admin.Drain(ctx, link.NATS(), a, c.Node, cli.Waiting)
	}
	if err == nil {
		c.printWarnings(ctx, link, a, moved)
		fmt.Fprintf(cli.Out, "%s is drained and can be stopped; it takes shards again after a restart\n", c.Node)
	}
	return err
}

// printWarnings prints the warnings of `tributary status` for the jobs that the drain has moved.
func (c *DrainCmd) printWarnings(ctx context.Context, link *cli.Link, a authority.Authority, moved []*job.Record) {
	if len(moved) == 0 || !admin.Sleep(ctx, roster.Gather) { // A new coordinator must first hear all servers.
		return
	}
	for _, rec := range moved {
		s := follow.NewPoller(link, rec).Status(ctx)
		if s.State == watch.Unknown && admin.Sleep(ctx, roster.Gather) { // The new coordinator may start late.
			s = follow.NewPoller(link, rec).Status(ctx)
		}
		backups, _ := s.BackupsVerdict()
		for _, v := range slices.Compact([]watch.Verdict{s.Verdict(), backups}) {
			if v.Level != watch.Fine {
				fmt.Fprintf(cli.Out, "warning: job %q: %s\n", rec.Name, v.Text)
			}
		}
	}
	servers, _ := admin.Servers(ctx, a) // Without them there is no warning.
	others := slices.DeleteFunc(servers, func(s admin.Server) bool { return s.Leaving || s.Name == c.Node })
	if len(others) == 1 {
		fmt.Fprintf(cli.Out, "warning: only %s is left, so checkpoints will have one copy\n", others[0].Name)
	}
}

// RebalanceCmd is the command `rebalance`, which spreads a job's shards over the current servers.
type RebalanceCmd struct {
	Job string `arg:"" help:"Name of the job, or the folder of its run."`
	follow.ForceFlag
	follow.ClusterFlags `set:"timeout=5m"`
}

// Run asks for a new placement of the job and waits until its shards have moved.
func (c *RebalanceCmd) Run(ctx context.Context) error {
	if _, err := locate(&c.ClusterFlags, query{job: &c.Job, instead: startAgain}); err != nil {
		return err
	}
	return c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(ctx, a, c.Job)
		if err != nil {
			return err
		}
		var s watch.Status
		before := admin.WhereIs(ctx, link.NATS(), rec).Owners
		err = c.KeepSteps(ctx, link, a, []*job.Record{rec}, func(ctx context.Context) error { return admin.Rebalance(ctx, link.NATS(), rec) })
		if err == nil {
			err = admin.Command(ctx, link.NATS(), rec, "status", "", &s)
		}
		if err != nil {
			return fmt.Errorf("rebalance: %w", err)
		}
		switch {
		case !slices.EqualFunc(before, s.Shards, func(node string, x watch.Shard) bool { return node == x.Node }):
			fmt.Fprintf(cli.Out, "job %q has moved: %s\n", c.Job, shardsBy(&s))
		case rec.Spec.Servers > 0:
			fmt.Fprintf(cli.Out, "job %q is balanced already: %s; its job file says servers: %d\n", c.Job, shardsBy(&s), rec.Spec.Servers)
		default:
			fmt.Fprintf(cli.Out, "job %q is balanced already: %s\n", c.Job, shardsBy(&s))
		}
		return nil
	})
}

// shardsBy describes how many shards each server has.
func shardsBy(s *watch.Status) string {
	var each []string
	for _, n := range s.Nodes {
		if len(n.Shards) > 0 {
			each = append(each, fmt.Sprintf("%d on %s", len(n.Shards), n.Name))
		}
	}
	return fmt.Sprintf("%s, %s", shardCount(len(s.Shards)), strings.Join(each, ", "))
}

func shardCount(n int) string {
	if n == 1 {
		return "1 shard"
	}
	return fmt.Sprintf("%d shards", n)
}
