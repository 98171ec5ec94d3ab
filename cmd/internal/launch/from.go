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
	"tributary/job"
	"tributary/ledger"
)

// unpackedDir is the subfolder of a run's folder into which a backup is unpacked. Once the backup is verified, this
// subfolder replaces the job's folder.
const unpackedDir = "unpacked-backup"

// backup describes the backup file that --from names.
type backup struct {
	job      string // name of the job in the backup; "" if there is no backup
	optional bool   // An earlier run is there, so the file may be empty.
	unpacked bool   // false if the run's folder already has that job at the same or a later step
}

func (l *launcher) jobFolder(job string) string {
	return filepath.Join(l.cmd.Dir, clusterDir, runServer, job)
}

// backupUse is what a launcher does with an opened backup.
type backupUse func(context.Context, *export.BackupReader) error

// readBackup opens the backup that --from names, and passes it to use. If the file is damaged, the folder stays as it was.
func (l *launcher) readBackup(ctx context.Context, use backupUse) (err error) {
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
	if err = l.readBackupFrom(ctx, in, use); err != nil {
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

func (l *launcher) readBackupFrom(ctx context.Context, in io.Reader, use backupUse) error {
	progress := follow.NewPatience(ctx, follow.NoTimeout, func(text string) { l.out.say("%s", text) })
	defer progress.End()
	b, err := export.OpenBackup(in, progress.Advance)
	if errors.Is(err, export.ErrEmpty) && !l.cmd.Fresh && l.backup.optional {
		l.out.say("the backup is empty, so the run continues with what %s has", l.cmd.Dir)
		return nil
	} else if err != nil {
		return err
	}
	l.backup.job = b.Record.Name
	return use(ctx, b)
}

// unpackIfNewer unpacks the backup, unless the folder of the run's only server has the same or a later step.
func (l *launcher) unpackIfNewer(_ context.Context, b *export.BackupReader) error {
	dir := l.jobFolder(b.Record.Name)
	if own, err := export.JobIn(dir); err == nil && !l.cmd.Fresh {
		if needed, err := l.needsBackup(b, own, metrics.ReadProgress(dir)); !needed {
			return err
		}
	}
	return l.unpackBackup(b)
}

// needsBackup reports whether the backup has steps that the run's job of the same name lacks.
func (l *launcher) needsBackup(b *export.BackupReader, own *job.Record, has ledger.Progress) (bool, error) {
	if own.SubmissionID() != b.Record.SubmissionID() {
		return false, fmt.Errorf("the folder has another job named %q than the backup: choose another --dir, or delete that job with --fresh", own.Name)
	}
	if b.NewerThan(has) {
		return true, nil
	}
	l.out.say("the backup of job %q at step %d is not needed: the folder has step %d",
		own.Name, b.Step(), b.Plan.Progress(has.Step-has.Lag))
	return false, nil
}

// unpackBackup reads the backup into unpackedDir, and verifies it.
func (l *launcher) unpackBackup(b *export.BackupReader) error {
	dir := filepath.Join(l.cmd.Dir, unpackedDir)
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755)); err != nil { // A killed run may have left dir.
		return err
	}
	if err := b.Unpack(dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	l.backup.unpacked = true
	l.out.say("read the backup of job %q at step %d", b.Record.Name, b.Step())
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
