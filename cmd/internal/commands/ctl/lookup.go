package ctl

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/base/shell"
	"tributary/internal/client"
	"tributary/job/plan"
)

// LookupCmd is the command `lookup`, which prints rows of an embedding table.
type LookupCmd struct {
	Job                 string        `arg:"" help:"Name of the job, or the folder of its run. The job may have ended, but its servers must run."`
	Table               string        `arg:"" help:"Name of one of its embedding tables."`
	IDs                 []cli.Integer `arg:"" name:"id" help:"Ids of the rows; they may be negative."`
	follow.ClusterFlags `set:"timeout=30s"`
}

// Run prints a line for each id: the id, a tab, and the row's weights or the words "no row".
func (c *LookupCmd) Run(ctx context.Context) error {
	if _, err := locate(&c.ClusterFlags, query{job: &c.Job, instead: c.exportInstead}); err != nil {
		return err
	}
	return c.WithCluster(ctx, func(limited context.Context, link *cli.Link, a authority.Authority) error {
		rec, err := follow.LoadJob(limited, a, c.Job)
		if err != nil {
			return err
		}
		p, err := plan.Compile(rec)
		if err != nil {
			return err
		}
		lookups := []client.Lookup{{Table: c.Table}}
		for _, id := range c.IDs {
			lookups[0].IDs = append(lookups[0].IDs, int64(id))
		}
		sayAbsent(limited, link, a, rec)
		patience := follow.NewPatience(ctx, c.Timeout, cli.Waiting)
		defer patience.End()
		reader := client.Reader{Data: link.Data, Control: link.Control}
		if err := reader.LookupWithProgress(patience, p, lookups, readProgress(patience)); err != nil {
			return err
		}
		w := bufio.NewWriter(os.Stdout)
		for i, id := range lookups[0].IDs {
			fmt.Fprintf(w, "%d\t%s\n", id, formatRow(&lookups[0], i))
		}
		return w.Flush()
	})
}

func (c *LookupCmd) exportInstead(run *localrun.Run) string {
	return "save the model with all rows of its tables: tributary model " + shell.Quote(run.PathOf(c.Job))
}

// formatRow returns the weights that l has found for its i-th id, with the fewest digits that identify each float32.
func formatRow(l *client.Lookup, i int) string {
	if !l.Found[i] {
		return "no row"
	}
	weights := make([]string, len(l.Rows)/len(l.IDs))
	for j := range weights {
		weights[j] = strconv.FormatFloat(float64(l.Rows[i*len(weights)+j]), 'g', -1, 32)
	}
	return strings.Join(weights, " ")
}
