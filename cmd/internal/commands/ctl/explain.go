package ctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/job"
	"tributary/job/plan"
	"tributary/worker"
)

// ExplainCmd explains a job file or a job of a cluster.
type ExplainCmd struct {
	Of      string   `arg:"" name:"job" optional:"" help:"Name of a job, the folder of its run, or a job file; - is standard input. Without one, the built-in job that the other flags describe."`
	Set     []string `help:"Change a field of the file." sep:"none" placeholder:"KEY=VALUE"`
	Data    string   `help:"Explain the job on this data, as up and submit take it." placeholder:"NAME" env:"-"`
	Label   string   `help:"The column to predict; short for --set data.label=…" placeholder:"COLUMN" env:"-"`
	Tensors bool     `help:"List the tensors, too."`
	follow.ClusterFlags
}

// Run prints the compiled pipeline.
func (c *ExplainCmd) Run(ctx context.Context) error {
	if c.Of == "" && c.Data == "" && len(c.Set) == 0 {
		return errors.New("explain needs a job: give its name or its file, or describe a built-in one with --data or --set")
	}
	if c.Of == "" || c.namesFile() {
		file := &jobflags.Flags{File: c.Of, Set: c.Set, Data: c.Data, Label: c.Label}
		spec, err := file.Load()
		if err != nil {
			return err
		}
		rec, err := worker.NewRecord(spec)
		if err == nil {
			err = c.explain(plan.WithNodeIntervals(rec, file.Combined.Given), nil)
		}
		if err != nil || !spec.IsFederated() || c.Of == "" {
			return file.ExplainMissingFile(err)
		}
		return file.PrintOrigins()
	}
	if c.Data != "" || c.Label != "" {
		return fmt.Errorf("job %s already has its data: leave out either the job, or --data and --label", c.Of)
	}
	saved, err := openIfEnded(ctx, &c.ClusterFlags, &c.Of)
	if err != nil {
		return err
	}
	if saved != nil {
		return c.explain(saved.Record, nil)
	}
	return c.WithAnyCluster(ctx, func(ctx context.Context, _ *cli.Link, a authority.Authority) error {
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

// namesFile reports whether the argument stands for a job file. A path does, unless it leads to a folder or to a run's job.
func (c *ExplainCmd) namesFile() bool {
	if !localrun.IsPath(c.Of) {
		return c.Of == "-" || strings.Contains(c.Of, ".")
	}
	if info, err := os.Stat(c.Of); err == nil {
		return !info.IsDir()
	}
	_, _, err := localrun.At(c.Of)
	return err != nil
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
			fmt.Printf("%-14s on %s, %s\n", "capacity", s.Name, p.ExplainMachine(s.Memory, s.TrainingMachines))
		}
	}
	if c.Tensors {
		fmt.Print("\n", p.Tensors())
	}
	return nil
}
