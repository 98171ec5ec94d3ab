package ctl

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
)

// confirmFlags holds the flags of a command that asks for confirmation before it changes a cluster.
type confirmFlags struct {
	Yes bool `short:"y" help:"Do not ask for confirmation."`
	follow.ClusterFlags
}

func (c *confirmFlags) confirm(ctx context.Context, question string) error {
	if c.Yes {
		return nil
	}
	fmt.Fprintf(os.Stderr, "%s [y/N] ", question)
	answer := make(chan string, 1)
	go func() { // This goroutine runs until it has read a line or the process exits.
		line, err := bufio.NewReader(os.Stdin).ReadString('\n')
		if err != nil {
			fmt.Fprintln(os.Stderr)
		}
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case a := <-answer:
		if a != "y" && a != "yes" {
			return errors.New("nothing was changed: answer y, or add --yes")
		}
		return nil
	}
}

// DeleteCmd deletes a job.
type DeleteCmd struct {
	Job          string `arg:"" help:"Name of the job, or the folder of its run."`
	Force        bool   `help:"Delete it even if it cannot stop, or if only servers' folders have it."`
	confirmFlags `set:"timeout=30s"`
}

func startFresh(*localrun.Run) string {
	return "add --fresh to the run's own command to delete its jobs and start over, or remove the folder"
}

// Run deletes the job and waits until the live servers have removed its files.
func (c *DeleteCmd) Run(ctx context.Context) error {
	if _, err := locate(&c.ClusterFlags, query{job: &c.Job, instead: startFresh}); err != nil {
		return err
	}
	var d *admin.Deletion
	var unknown bool
	err := c.WithCluster(ctx, func(ctx context.Context, _ *cli.Link, a authority.Authority) (err error) {
		if _, err = follow.LoadJob(ctx, a, c.Job); err != nil && !c.Force {
			return err
		}
		unknown = errors.Is(err, admin.ErrNoJob)
		d, err = admin.PlanDeletion(ctx, a, c.Job, c.Force)
		return err
	})
	if err == nil {
		err = c.confirm(ctx, fmt.Sprintf("Delete job %q with its model, checkpoints and metrics on all servers?", c.Job))
	}
	if err != nil {
		return err
	}
	return c.WithCluster(ctx, func(ctx context.Context, link *cli.Link, a authority.Authority) error {
		servers, err := admin.Nodes(ctx, a)
		if err != nil {
			return err
		}
		err = d.Do(ctx, a, func() {
			ctx, cancel := context.WithTimeout(ctx, c.Timeout/3)
			defer cancel()
			if err := admin.Purge(ctx, link.NATS(), servers, c.Job); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		})
		if err == nil && unknown {
			fmt.Fprintf(cli.Out, "the store has no job %q; any folder of that name is deleted, on absent servers when they return\n", c.Job)
		} else if err == nil {
			fmt.Fprintf(cli.Out, "job %q is deleted; absent servers remove its files when they return\n", c.Job)
		}
		return err
	})
}
