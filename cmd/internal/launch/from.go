package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/term"

	"tributary/cluster"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/node/metrics"
	"tributary/cmd/internal/export"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/rundir"
	"tributary/ledger"
)

// unpackedDir is the subfolder of a run's folder into which a backup is unpacked. Once the backup is verified, this
// subfolder replaces the job's folder.
const unpackedDir = "unpacked-backup"

// backup describes the backup file that --from names.
type backup struct {
	job      string // name of the job in the backup; "" if there is no backup
	unpacked bool   // false if the run's folder already has that job at the same or a later step
}

func (l *launcher) jobFolder(job string) string {
	return filepath.Join(l.cmd.Dir, clusterDir, runServer, job)
}

// unpack reads the backup that --from names into unpackedDir, unless the run's folder has the same or a later step. If
// it fails, the folder is as before.
func (l *launcher) unpack(ctx context.Context) (err error) {
	c, in := l.cmd, os.Stdin
	if c.From == "" {
		return nil
	}
	if c.From != "-" {
		if in, err = os.Open(c.From); err != nil {
			return fmt.Errorf("--from: %w", err)
		}
		defer in.Close() // only read
	} else if term.IsTerminal(int(in.Fd())) {
		return errors.New("--from - reads a backup from standard input, which is a terminal: pipe the backup in, or name its file")
	}
	defer context.AfterFunc(ctx, func() { in.Close() })()
	if err = l.unpackFrom(ctx, in); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("--from %s: %w; %s is unchanged", c.From, err, c.Dir))
	}
	if c.From == "-" {
		go io.Copy(io.Discard, in) // Drain the pipe until EOF or exit, so that its writer does not fail.
	}
	if !c.named && l.backup.job != "" {
		c.Job = l.backup.job
	}
	return nil
}

func (l *launcher) unpackFrom(ctx context.Context, in io.Reader) error {
	progress := follow.NewPatience(ctx, follow.NoTimeout, func(text string) { l.out.say("%s", text) })
	defer progress.End()
	b, err := export.OpenBackup(in, progress.Advance)
	if errors.Is(err, export.ErrEmpty) && !l.cmd.Fresh && rundir.Exists(l.jobFolder("")) {
		l.out.say("the backup is empty, so the run continues with what %s has", l.cmd.Dir)
		return nil
	} else if err != nil {
		return err
	}
	name, step := b.Record.Name, b.Plan.Progress(b.Slowest)
	l.backup.job = name
	if own, err := export.JobIn(l.jobFolder(name)); err == nil && !l.cmd.Fresh {
		if own.SubmissionID() != b.Record.SubmissionID() {
			return fmt.Errorf("the folder has another job named %q than the backup: choose another --dir, or delete that job with --fresh", name)
		}
		if has := metrics.ReadProgress(l.jobFolder(name)); !b.NewerThan(has) {
			l.out.say("the backup of job %q at step %d is not needed: the folder has step %d", name, step, b.Plan.Progress(has.Step-has.Lag))
			return nil
		}
	}
	dir := filepath.Join(l.cmd.Dir, unpackedDir)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil { // A killed run may have left dir.
		return err
	}
	if err := b.Unpack(dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	l.backup.unpacked = true
	l.out.say("read the backup of job %q at step %d", name, step)
	return nil
}

// restore moves the unpacked backup into the server's folder and registers its job in the store. The server must not be
// running yet. If a crash interrupts restore, repeating the `tributary run` command completes it.
func (l *launcher) restore(ctx context.Context) error {
	name, auth := l.backup.job, l.cluster.auth
	if name == "" {
		return nil
	}
	if l.backup.unpacked {
		if err := errors.Join(withdraw(ctx, auth, name), os.MkdirAll(l.jobFolder(""), 0o755)); err != nil {
			return err
		}
		if rundir.Exists(l.jobFolder(name)) {
			aside, err := os.MkdirTemp(l.cmd.Dir, "replaced-")
			if err == nil {
				err = os.Rename(l.jobFolder(name), filepath.Join(aside, name))
			}
			if err != nil {
				return err
			}
			l.out.say("the folder's earlier checkpoints and metrics of job %q are now in %s, which you may delete", name, aside)
		}
		if err := os.Rename(filepath.Join(l.cmd.Dir, unpackedDir), l.jobFolder(name)); err != nil {
			return err
		}
	}
	if _, err := cluster.RestoreOutdated(ctx, auth, name, map[string]string{runServer: l.jobFolder("")}); err != nil {
		return fmt.Errorf("--from %s: job %q is not restored: %w", l.cmd.From, name, err)
	}
	return nil
}

// withdraw removes a job from the store, if it is there, and marks it as lost so that it can be restored.
func withdraw(ctx context.Context, auth authority.Authority, name string) error {
	entry, err := auth.Get(ctx, admin.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	decided, err := admin.ReadDecided(ctx, auth, name, ledger.State{})
	if err != nil {
		return err
	}
	return admin.HaltOutdated(ctx, auth, entry, decided, admin.LostJob{})
}
