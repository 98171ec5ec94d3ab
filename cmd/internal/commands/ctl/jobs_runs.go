package ctl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"text/tabwriter"

	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/watch"
)

// jobOfRun is a job's status with the folder of its run.
type jobOfRun struct {
	StatusJSON
	Run string `json:"run"`
}

// listRuns prints the jobs of the runs. A run that cannot be read does not hide the others.
func (c *JobsCmd) listRuns(ctx context.Context, runs []*localrun.Run) error {
	all := []jobOfRun{}
	var failed error
	for _, run := range runs {
		statuses, err := c.statusesOfRun(ctx, run)
		failed = errors.Join(failed, err)
		for _, s := range statuses {
			all = append(all, jobOfRun{StatusJSON{Status: s}, run.Dir})
		}
	}
	if c.JSON {
		return errors.Join(failed, json.NewEncoder(cli.Out).Encode(all))
	}
	if len(all) == 0 {
		if failed == nil {
			fmt.Fprintln(cli.Out, "no jobs: the scripts of the runs in runs/ have created none")
		}
		return failed
	}
	w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "JOB\tSTATE\tSTEP\tWORKERS\tRUN\tWAITING FOR")
	for _, j := range all {
		fmt.Fprintf(w, "%s\t%s\t%d/%d\t%d\t%s\t%s\n", j.Job, j.State, j.Step, j.Steps, j.Live(), j.Run, cmp.Or(j.WaitingFor.String(), "-"))
	}
	return errors.Join(failed, w.Flush())
}

// statusesOfRun asks an active run for its jobs. It reads them from the folder if the run has ended, or ends meanwhile.
func (c *JobsCmd) statusesOfRun(ctx context.Context, run *localrun.Run) (all []watch.Status, failed error) {
	if run.Active() {
		statuses, err := c.askRun(ctx, run)
		if err == nil {
			return statuses, nil
		}
		if run.Active() {
			return statuses, fmt.Errorf("%s: %w", run.Dir, err)
		}
	}
	for _, name := range run.Jobs() {
		s, err := run.Status(ctx, name)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		all = append(all, s)
	}
	return all, failed
}

func (c *JobsCmd) askRun(ctx context.Context, run *localrun.Run) (all []watch.Status, err error) {
	flags := c.ClusterFlags
	if err := run.Access(&flags.Broker); err != nil {
		return nil, err
	}
	ctx, cancel := run.WhileActive(ctx)
	defer cancel()
	err = flags.WithAnyCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) (err error) {
		_, all, err = pollJobs(ctx, link, a)
		return err
	})
	return all, err
}
