package rundir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"tributary/checkpoint"
	"tributary/internal/base/private"
	"tributary/internal/base/shell"
	"tributary/job"
	"tributary/job/jobfile"
)

// Create makes a run folder, writes the job file for s into it and returns the folder's path. If dir is empty, Create
// picks a new, unique name. If dir already holds a run, the error suggests running command with --resume.
// It refuses a folder in which the run would replace other files (see [OutputFlags.CheckOutputs]).
func (f OutputFlags) Create(dir string, s *job.Spec, command string) (string, error) {
	b, err := jobfile.Marshal(withScaling(s).WithoutSecrets())
	if err != nil {
		return "", err
	}
	if dir != "" && !Exists(filepath.Join(dir, JobFile)) {
		if err := f.claimFolder(dir, s); err != nil {
			return "", err
		}
	}
	if dir, err = MakeDir(dir, s.Name); err != nil {
		return "", err
	}
	file, err := os.OpenFile(filepath.Join(dir, JobFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("%s holds an earlier run: choose another --dir, or resume that run: %s --resume %s", dir, command, shell.Quote(dir))
	}
	if err != nil {
		return "", noFolder(dir, err)
	}
	_, err = file.Write(b)
	return dir, errors.Join(err, file.Close(), noteWorkdir(dir, s))
}

// SaveJob replaces the job file of the run in dir.
func SaveJob(dir string, s *job.Spec) error {
	b, err := jobfile.Marshal(withScaling(s).WithoutSecrets())
	if err != nil {
		return err
	}
	return checkpoint.WriteFile(filepath.Join(dir, JobFile), b)
}

// ReadJob reads the job file of the run in dir.
func ReadJob(dir string) (*job.Spec, error) {
	file, err := os.ReadFile(filepath.Join(dir, JobFile))
	if err != nil {
		return nil, err
	}
	return ParseJob(file)
}

// PrepareUndo returns a function that cleans up after a run that failed before its servers started. That function takes
// the folder that [Create] returned, and removes what the run has created, but nothing that existed earlier. Call
// PrepareUndo before Create, with the same dir.
func PrepareUndo(dir string) func(made string) {
	var written []string
	for _, name := range []string{"broker", PortFile, LogFile, WorkdirFile, LockFile, JobFile} {
		if dir == "" || !Exists(filepath.Join(dir, name)) {
			written = append(written, name)
		}
	}
	existing := filepath.Clean(cmp.Or(dir, "runs"))
	for !Exists(existing) && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
	}
	return func(made string) {
		for _, name := range written {
			_ = os.RemoveAll(filepath.Join(made, name)) // Ignore errors: the caller reports why the run failed.
		}
		for made = filepath.Clean(made); made != existing && os.Remove(made) == nil; { // Stop at a non-empty folder.
			made = filepath.Dir(made)
		}
	}
}

// MakeDir creates the private folder dir and returns its path. If dir is empty, it creates runs/NAME-TIME, with a numeric
// suffix if that exists.
func MakeDir(dir, name string) (string, error) {
	if dir != "" {
		if err := private.MakeDir(dir); err != nil {
			return "", noFolder(dir, err)
		}
		return dir, nil
	}
	base := filepath.Join("runs", name+"-"+time.Now().Format("20060102-150405"))
	if err := os.MkdirAll(filepath.Dir(base), 0o755); err != nil {
		return "", noFolder(base, err)
	}
	dir = base
	for i := 2; ; i++ {
		switch err := os.Mkdir(dir, 0o700); {
		case err == nil:
			return dir, nil
		case !errors.Is(err, fs.ErrExist):
			return "", noFolder(dir, err)
		}
		dir = fmt.Sprintf("%s-%d", base, i)
	}
}

// noFolder returns the error for a run folder that could not be created. The error gives the absolute path, which shows
// the user when the cause is a read-only working directory, as in a container.
func noFolder(dir string, err error) error {
	var path *fs.PathError
	if errors.As(err, &path) {
		err = path.Err
	}
	if abs, aerr := filepath.Abs(dir); aerr == nil {
		dir = abs
	}
	return &FolderError{Dir: dir, Err: err, Option: "--dir"}
}

// FolderError reports that a run's folder cannot be created.
type FolderError struct {
	Dir    string
	Err    error
	Option string // the flag or argument with which the user chooses the folder
}

// Error implements error.
func (e *FolderError) Error() string {
	return fmt.Sprintf("the run's folder %s cannot be made: %v; choose a writable folder with %s", e.Dir, e.Err, e.Option)
}

// Unwrap returns the cause.
func (e *FolderError) Unwrap() error { return e.Err }

// Lock takes the exclusive lock on the run folder dir, and fails if another process holds it. The lock is held until
// unlock is called or the process exits. Lock also makes a folder private that holds nothing but a run.
func Lock(dir string) (unlock func() error, err error) {
	l := flock.New(filepath.Join(dir, LockFile))
	// Retry briefly, because the web page takes the lock for an instant to check whether the run is active.
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	switch mine, err := l.TryLockContext(ctx, 5*time.Millisecond); {
	case err != nil && !errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("folder %s cannot be locked: %w; choose a folder on a local disk", dir, err)
	case !mine:
		return nil, fmt.Errorf("another process is using %s", dir)
	}
	closeRun(dir)
	return l.Unlock, nil
}

// Locked reports whether a process holds the lock on the run folder dir.
func Locked(dir string) bool {
	l := flock.New(filepath.Join(dir, LockFile), flock.SetFlag(os.O_RDONLY))
	mine, err := l.TryRLock()
	if mine {
		l.Unlock() // Unlock also closes the lock file.
	}
	return err == nil && !mine
}
