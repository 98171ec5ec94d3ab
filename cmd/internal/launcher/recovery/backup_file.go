package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/term"

	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/private"
	"tributary/internal/core/ledger"
	"tributary/internal/server/cluster"
	"tributary/internal/server/metrics"
	"tributary/job"
)

// unpackedDir is the subfolder of a run's folder into which a backup is unpacked. Once the backup is verified, this
// subfolder replaces the job's folder.
const unpackedDir = "unpacked-backup"

// BackupFile is the backup that --from names. A run without a list calls [BackupFile.UnpackIfNewer] and then
// [BackupFile.Install]. With a list, a [Restorer] uses it.
type BackupFile struct {
	Path  string // "" without --from, and "-" for standard input
	Dir   string // the run's folder
	Fresh bool   // --fresh
	Say   func(format string, args ...any)

	job      string
	unpacked bool // false if the run already has that job at the same or a later step
}

// Job returns the name of the job in the backup, or "" if none was read.
func (f *BackupFile) Job() string { return f.job }

func (f *BackupFile) unpackedDir() string { return filepath.Join(f.Dir, unpackedDir) }

// reading says how a backup is read.
type reading struct {
	optional bool // An earlier run is there, so the file may be empty.
	// isNeeded reports whether the backup has steps that the run lacks.
	isNeeded func(*export.BackupReader) (bool, error)
	// outcome says what has become of the run if the file cannot be used.
	outcome string
}

// unpack reads the backup into unpackedDir and verifies it, if it is needed. It changes nothing else.
func (f *BackupFile) unpack(ctx context.Context, how reading) (err error) {
	in := os.Stdin
	if f.Path == "" {
		return nil
	}
	if f.Path != "-" {
		if in, err = os.Open(f.Path); err != nil {
			return fmt.Errorf("--from: %w", err)
		}
		defer in.Close() // only read
	} else if term.IsTerminal(int(in.Fd())) {
		return errors.New("--from - reads a backup from standard input, which is a terminal: pipe the backup in, or name its file")
	}
	defer context.AfterFunc(ctx, func() { in.Close() })()
	if err = f.unpackFrom(ctx, in, how); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("--from %s: %w; %s", f.Path, err, how.outcome))
	}
	if f.Path == "-" {
		go io.Copy(io.Discard, in) // Drain the pipe until EOF or exit, so that its writer does not fail.
	}
	return nil
}

func (f *BackupFile) unpackFrom(ctx context.Context, in io.Reader, how reading) error {
	progress := follow.NewPatience(ctx, follow.NoTimeout, func(text string) { f.Say("%s", text) })
	defer progress.End()
	b, err := export.OpenBackup(in, progress.Advance)
	if errors.Is(err, export.ErrEmpty) && !f.Fresh && how.optional {
		f.Say("the backup is empty, so the run continues with what %s has", f.Dir)
		return nil
	} else if err != nil {
		return err
	}
	f.job = b.Record.Name
	if needed, err := how.isNeeded(b); !needed {
		return err
	}
	if err := unpackInto(f.unpackedDir(), b); err != nil {
		return err
	}
	f.unpacked = true
	f.Say("read the backup of job %q at step %d", b.Record.Name, b.Step())
	return nil
}

// unpackInto replaces the folder dir with the verified files of a backup. After an error, it removes the folder.
func unpackInto(dir string, b *export.BackupReader) error {
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil { // A killed launcher may have left dir.
		return err
	}
	if err := b.Unpack(dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	return nil
}

// isNewer reports whether the backup has steps that the run's job of the same name lacks.
func (f *BackupFile) isNewer(b *export.BackupReader, own *job.Record, has ledger.Progress) (bool, error) {
	if own.SubmissionID() != b.Record.SubmissionID() {
		return false, fmt.Errorf("the folder has another job named %q than the backup: choose another --dir, or delete that job with --fresh", own.Name)
	}
	if b.NewerThan(has) {
		return true, nil
	}
	f.Say("the backup of job %q at step %d is not needed: the folder has step %d",
		own.Name, b.Step(), b.Plan.Progress(has.Step-has.Lag))
	return false, nil
}

// UnpackIfNewer unpacks the backup, unless the folder of the run's only server has the same or a later step. If the file
// is damaged, the run's folder stays as it was.
func (f *BackupFile) UnpackIfNewer(ctx context.Context, serverDir string) error {
	isNeeded := func(b *export.BackupReader) (bool, error) {
		dir := filepath.Join(serverDir, b.Record.Name)
		if own, err := export.JobIn(dir); err == nil && !f.Fresh {
			return f.isNewer(b, own, metrics.ReadProgress(dir))
		}
		return true, nil
	}
	return f.unpack(ctx, reading{optional: rundir.Exists(serverDir), isNeeded: isNeeded, outcome: f.Dir + " is unchanged"})
}

// Install moves the unpacked backup into the server's folder and registers its job in the store. The server must not be
// running yet. If a crash interrupts Install, repeating the `tributary run` command completes it.
func (f *BackupFile) Install(ctx context.Context, store authority.Authority, serverDir string) error {
	if f.job == "" {
		return nil
	}
	if f.unpacked {
		if err := errors.Join(withdraw(ctx, store, f.job), private.MakeDir(serverDir)); err != nil {
			return err
		}
		if err := f.replaceFolder(filepath.Join(serverDir, f.job)); err != nil {
			return err
		}
	}
	if _, err := cluster.RestoreOutdated(ctx, store, f.job, map[string]string{filepath.Base(serverDir): serverDir}); err != nil {
		return fmt.Errorf("--from %s: job %q is not restored: %w", f.Path, f.job, err)
	}
	return nil
}

// replaceFolder makes the unpacked backup the job's folder dir, and keeps what that had.
func (f *BackupFile) replaceFolder(dir string) error {
	if rundir.Exists(dir) {
		aside, err := os.MkdirTemp(f.Dir, "replaced-")
		if err == nil {
			err = os.Rename(dir, filepath.Join(aside, f.job))
		}
		if err != nil {
			return err
		}
		f.Say("the folder's earlier checkpoints and metrics of job %q are now in %s, which you may delete", f.job, aside)
	}
	return os.Rename(f.unpackedDir(), dir)
}
