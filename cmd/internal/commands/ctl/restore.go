package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/watch"
)

// RestoreCmd is the command `restore`, which recreates jobs from the checkpoints on the servers' disks after the
// coordination store was lost or replaced by an outdated copy.
type RestoreCmd struct {
	Jobs         []string           `arg:"" optional:"" name:"job" help:"Names of the jobs (default: all that servers have and the store lacks)."`
	confirmFlags `set:"timeout=1m"` // The servers must read their disks.
}

// Run lists the jobs that the servers have checkpoints of, asks for confirmation, and restores those that can be
// restored.
func (c *RestoreCmd) Run(ctx context.Context) error {
	if len(c.Jobs) == 1 && localrun.IsPath(c.Jobs[0]) {
		if _, err := locate(&c.ClusterFlags, query{job: &c.Jobs[0], instead: startAgain}); err != nil {
			return err
		}
	}
	var all []admin.Restoration
	err := c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) (err error) {
		all, err = c.find(ctx, link, a)
		return err
	})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, func(r admin.Restoration) bool { return r.Err == nil }) {
		if err = listRestorations(all); err == nil {
			err = c.confirm(ctx, "Restore from these checkpoints?")
		}
	}
	if err != nil {
		return err
	}
	return c.WithCluster(ctx, func(ctx context.Context, _ *cli.Link, a authority.Authority) (failed error) {
		for _, r := range all {
			if r.Err == nil {
				r.Err = r.Do(ctx, a)
			}
			if r.Err != nil {
				failed = errors.Join(failed, fmt.Errorf("job %q is not restored: %w", r.Job.Name, r.Err))
				continue
			}
			fmt.Fprintf(cli.Out, "job %q is restored at %s %d\n", r.Job.Name, jobflags.StepUnit(r.Job.Spec), r.Step)
		}
		if file := c.CredsFile(); file != nil && file.Authority != nil && len(all) > 0 {
			fmt.Fprintln(cli.Out, "one step remains:", admin.ResendRevocations)
			failed = errors.Join(failed, admin.SetRevocationsInDoubt(ctx, a, true))
		}
		return failed
	})
}

// find returns the jobs that the user has asked to restore.
func (c *RestoreCmd) find(ctx context.Context, link *cli.Link, a authority.Authority) ([]admin.Restoration, error) {
	servers, err := admin.Nodes(ctx, a)
	if err != nil {
		return nil, err
	}
	all, err := admin.PlanRestore(ctx, admin.NATSRequester(link.NATS()), a, servers, c.Jobs...)
	if err != nil {
		return nil, err
	}
	if len(servers) == 0 {
		return nil, fmt.Errorf("no parameter server is alive: start them with their folders, tributary serve --dir DIR %s", c.At())
	}
	for _, name := range c.Jobs {
		if slices.ContainsFunc(all, func(r admin.Restoration) bool { return r.Job.Name == name }) {
			continue
		}
		if _, err := admin.Job(ctx, a, name); err == nil {
			return nil, fmt.Errorf("job %q is not lost: see tributary status %[1]s", name)
		}
		return nil, fmt.Errorf("no job %q on %s: tributary restore without a name lists what is there", name, watch.List(servers))
	}
	fmt.Fprintln(cli.Out, "servers asked:", strings.Join(servers, ", "))
	if len(all) == 0 {
		fmt.Fprintln(cli.Out, "nothing to restore: the store has all their jobs; "+
			"an unpacked backup file counts only if its job was deleted first")
	}
	return all, nil
}

func listRestorations(all []admin.Restoration) error {
	w := tabwriter.NewWriter(cli.Out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "JOB\tCHECKPOINT\tLOST SINCE\tTHEN")
	for _, r := range all {
		if r.Err != nil {
			fmt.Fprintf(w, "%s\t-\t-\t%v\n", r.Job.Name, r.Err)
			continue
		}
		unit, lost, then := jobflags.StepUnit(r.Job.Spec), "nothing known", "continues"
		if r.Reached > r.Step {
			lost = fmt.Sprintf("up to %s %d", unit, r.Reached)
		}
		switch {
		case r.Decided.Finished:
			lost, then = "nothing", "is finished"
		case r.Decided.Uncounted:
			then = "waits for resume --spent-rounds"
		case r.Decided.Stopped:
			then = "stays stopped"
		}
		fmt.Fprintf(w, "%s\t%s %d of %d\t%s\t%s\n", r.Job.Name, unit, r.Step, r.Job.Spec.StepCount(), lost, then)
	}
	return w.Flush()
}

// printHalted prints a halted status if err says that the job halted because the coordination store is an outdated
// copy. It returns any other error unchanged.
func (c *StatusCmd) printHalted(err error) error {
	var lost *admin.LostError
	if !errors.As(err, &lost) || lost.Reason == "" {
		return err
	}
	if c.JSON {
		return json.NewEncoder(cli.Out).Encode(StatusJSON{Status: watch.Status{Job: c.Job, State: watch.Halted, Reason: lost.Explain()}})
	}
	_, err = fmt.Fprintln(cli.Out, lost)
	return err
}
