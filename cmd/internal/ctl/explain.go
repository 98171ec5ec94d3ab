package ctl

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/jobflags"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// ExplainCmd explains a job file or a job of a cluster.
type ExplainCmd struct {
	Of      string   `arg:"" name:"job" help:"Name of a job in the cluster, or a job file; - is standard input."`
	Set     []string `help:"Change a field of the file." sep:"none" placeholder:"KEY=VALUE"`
	Tensors bool     `help:"List the tensors, too."`
	follow.ClusterFlags
}

// Run prints the compiled pipeline.
func (c *ExplainCmd) Run(ctx context.Context) error {
	if c.Of == "-" || strings.ContainsAny(c.Of, "./") {
		file := &jobflags.Flags{File: c.Of, Set: c.Set}
		spec, err := file.Load()
		if err != nil {
			return err
		}
		rec, err := worker.NewRecord(spec)
		if err == nil {
			err = c.explain(rec, nil)
		}
		if err != nil || !spec.IsFederated() {
			return file.ExplainMissingFile(err)
		}
		return file.PrintOrigins()
	}
	saved, err := useRun(ctx, &c.Broker, c.Of)
	if err != nil {
		return err
	}
	if saved != nil {
		return c.explain(saved.Record, nil)
	}
	return c.WithCluster(ctx, func(ctx context.Context, _ *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(ctx, a, c.Of)
		if err != nil {
			return err
		}
		servers, err := admin.Servers(ctx, a)
		if err != nil {
			return err
		}
		return c.explain(rec, servers)
	})
}

// explain prints how the job rec runs, and how much memory it needs on the servers that own its shards.
func (c *ExplainCmd) explain(rec *job.Record, servers []admin.Server) error {
	if err := rec.Spec.OnCluster(); err != nil { // The job can run only in `tributary simulate`.
		p, err := plan.CompileAlone(rec)
		if err != nil {
			return err
		}
		fmt.Fprint(cli.Out, p.ExplainAlone())
		return nil
	}
	p, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	fmt.Fprint(cli.Out, p.Explain())
	if len(rec.Owners) > 0 {
		fmt.Printf("%-14s at first, coordinator on %s; shards on %s\n", "placement", rec.Coordinator, strings.Join(rec.Owners, ", "))
	}
	for _, s := range servers {
		if s.Memory > 0 && slices.Contains(rec.Owners, s.Name) {
			fmt.Printf("%-14s on %s, %s\n", "capacity", s.Name, p.ExplainCapacity(s.Memory))
		}
	}
	if c.Tensors {
		fmt.Print("\n", p.Tensors())
	}
	return nil
}
