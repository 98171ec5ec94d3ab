// Package ctl implements the commands that operate on the jobs and servers of a cluster, such as submit, status, stop
// and drain.
package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"text/tabwriter"

	"golang.org/x/sync/errgroup"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/watch"
	"tributary/job"
)

// JobsCmd lists jobs.
type JobsCmd struct {
	follow.ClusterFlags
	JSON bool `name:"json" help:"Print JSON."`
}

// Run prints every job of the cluster, or of the runs, with its state, its progress and what it is waiting for.
func (c *JobsCmd) Run(ctx context.Context) error {
	at, err := locate(&c.ClusterFlags, query{allRuns: true})
	if err != nil {
		return err
	}
	if len(at.runs) > 0 {
		return c.listRuns(ctx, at.runs)
	}
	return c.WithAnyCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		recs, all, err := pollJobs(ctx, link, a)
		if recs == nil && err != nil {
			return err
		}
		if c.JSON {
			told := make([]StatusJSON, len(all))
			for i, s := range all {
				told[i] = StatusJSON{Status: s}
			}
			return errors.Join(err, json.NewEncoder(cli.Out).Encode(told))
		}
		lost, lerr := admin.Lost(ctx, a)
		if err = errors.Join(err, lerr); len(lost) > 0 {
			defer fmt.Fprintf(cli.Out, "lost with the brokers' store: %s; continue with: tributary restore\n", watch.List(lost))
		} else if len(all) == 0 {
			fmt.Fprintln(cli.Out, "no jobs; submit one with: tributary submit JOB.yaml")
		}
		if len(all) == 0 {
			return err
		}
		w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
		fmt.Fprintln(w, "JOB\tSTATE\tSTEP\tWORKERS\tCOORDINATOR\tCOPIES\tWAITING FOR")
		for i := range all {
			s := &all[i]
			fmt.Fprintf(w, "%s\t%s\t%d/%d\t%d\t%s\t%s\t%s\n", s.Job, stateInWords(s), s.Step, s.Steps, s.Live(), cmp.Or(s.Coordinator, recs[i].Coordinator), copiesCell(s), s.WaitingFor)
		}
		return errors.Join(err, w.Flush())
	})
}

// pollJobs returns the records and the statuses of a cluster's jobs. Beside an error, it returns those that it could read.
func pollJobs(ctx context.Context, link *cli.Link, a authority.Authority) ([]*job.Record, []watch.Status, error) {
	recs, err := admin.Jobs(ctx, a)
	if recs == nil && err != nil {
		return nil, nil, err
	}
	all := make([]watch.Status, len(recs))
	var g errgroup.Group // Query the jobs concurrently, because a job that does not answer takes seconds.
	g.SetLimit(64)
	for i, r := range recs {
		g.Go(func() error { all[i] = follow.NewPoller(link, r).Status(ctx); return nil })
	}
	g.Wait() // The goroutines return no errors.
	each := make([]*watch.Status, len(all))
	for i := range all {
		each[i] = &all[i]
	}
	return recs, all, errors.Join(err, admin.CountCopies(ctx, link.NATS(), a, each...))
}

// copiesCell formats the column COPIES: how many live servers hold an ended job's checkpoint. It warns if under two.
func copiesCell(s *watch.Status) string {
	switch {
	case s.Copies == nil:
		return "-"
	case len(s.Uncounted) > 0:
		return fmt.Sprint(*s.Copies, " or more")
	case *s.Copies == 0:
		return "0 (missing)"
	case *s.Copies == 1:
		return "1 (at risk)"
	}
	return fmt.Sprint(*s.Copies)
}
