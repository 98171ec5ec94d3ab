package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// This file has --fresh, which deletes the command's own jobs and no others.

// checkFreshOfList returns an error if --fresh would delete other commands' jobs. The machines of a list can only give
// up their store as a whole.
func (c *Cmd) checkFreshOfList() error {
	if _, others := c.folder().JobsOf(c.Job); c.Fresh && len(others) > 0 {
		return fmt.Errorf("with several machines, --fresh would also delete %s in %s, so nothing is deleted: "+
			"start over in another --dir, or under another --job without --fresh", jobList(others), c.Dir)
	}
	return nil
}

func (c *Cmd) folder() *localrun.Run { return &localrun.Run{Dir: c.Dir} }

func jobList(names []string) string {
	if len(names) == 1 {
		return fmt.Sprintf("job %q", names[0])
	}
	return "the jobs " + watch.List(names)
}

// beginFresh applies --fresh to the locked folder of a run without a list. If the folder has no other jobs, it deletes
// the whole cluster, which also helps if the store is damaged. Otherwise it leaves the jobs to [launcher.finishFresh].
func (l *launcher) beginFresh() error {
	c := l.cmd
	if !c.Fresh {
		return nil
	}
	own, others := c.folder().JobsOf(c.Job)
	if machines.HasUsed(c.Dir) {
		if err := c.checkFreshOfList(); err != nil {
			return err
		}
	}
	if len(others) > 0 {
		l.out.say("--fresh keeps %s in %s; to start such a job over, name it with --job", jobList(others), c.Dir)
		l.outdated = own
		return os.RemoveAll(c.seedPath())
	}
	if err := errors.Join(removeAtOnce(filepath.Join(c.Dir, clusterDir)), machines.ForgetMet(c.Dir)); err != nil {
		return fmt.Errorf("--fresh: %w", err)
	}
	return nil
}

// finishFresh deletes the jobs that [launcher.beginFresh] has left from the store. The server, which must not be running
// yet, then removes their files.
func (l *launcher) finishFresh(ctx context.Context) error {
	for _, name := range l.outdated {
		deletion, err := admin.PlanDeletion(ctx, l.cluster.auth, name, true)
		if err == nil {
			err = errors.Join(deletion.Do(ctx, l.cluster.auth, func() {}), l.cmd.folder().Withdraw(name))
		}
		if err != nil {
			return fmt.Errorf("--fresh: %w", err)
		}
	}
	return nil
}

// removeAtOnce renames dir before deleting it, so that a crash never leaves a partly deleted folder under that name.
func removeAtOnce(dir string) error {
	if !rundir.Exists(dir) {
		return nil
	}
	trash, err := os.MkdirTemp(filepath.Dir(dir), "deleted-")
	if err != nil {
		return err
	}
	return errors.Join(os.Rename(dir, filepath.Join(trash, "old")), os.RemoveAll(trash))
}
