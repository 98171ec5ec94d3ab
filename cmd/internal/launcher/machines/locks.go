package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/private"
)

// Locks keeps a second launcher of a place, and any run without a list, out of a folder.
type Locks struct {
	folder       Folder
	place, whole *flock.Flock
}

// Locks returns the locks of the machine's place, none of which is taken yet.
func (f Folder) Locks() *Locks {
	return &Locks{folder: f, place: flock.New(filepath.Join(f.Launcher(), rundir.LockFile)), whole: flock.New(filepath.Join(f.Dir, rundir.LockFile))}
}

// Reserve locks the place if the folder has it, and creates nothing. It returns the path of a lock of the place that
// another process holds, or "". On NFS, the locks of a dead machine last until their lease ends.
func (l *Locks) Reserve() (held string) {
	f := l.folder
	if !rundir.Exists(l.place.Path()) {
		return ""
	}
	if mine, err := l.place.TryLock(); !mine && err == nil { // Take reports errors.
		return l.place.Path()
	}
	for _, path := range []string{filepath.Join(f.Server(), rundir.LockFile), filepath.Join(f.Broker(), "broker.lock")} {
		probe := flock.New(path, flock.SetFlag(os.O_RDONLY))
		free, err := probe.TryRLock()
		probe.Close() // It only unlocks.
		if !free && err == nil {
			return path
		}
	}
	return ""
}

// Mark creates the launcher's folder and locks the place, so that commands can tell that the launcher runs. It reports
// whether the launcher holds that lock. It is safe for concurrent use with [Locks.Take].
func (l *Locks) Mark() bool {
	if l.folder.makeDirs() != nil {
		return false
	}
	mine, _ := l.place.TryLock() // Take reports errors.
	return mine
}

// makeDirs creates the run's folder and the launcher's, both private.
func (f Folder) makeDirs() error {
	if _, err := rundir.MakeDir(f.Dir, ""); err != nil {
		return err
	}
	private.Close(f.state(""))
	_, err := rundir.MakeDir(f.Launcher(), "")
	return err
}

// Take creates the launcher's folder, and takes the locks that it does not hold yet.
func (l *Locks) Take() error {
	if err := l.folder.makeDirs(); err != nil {
		return err
	}
	const retry = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second) // Commands take the locks for an instant.
	defer cancel()
	if _, err := l.place.TryLockContext(ctx, retry); errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("another process is using %s: was the command started twice?", l.folder.Launcher())
	} else if err != nil {
		return fmt.Errorf("folder %s cannot be locked: %w; choose a folder on a local disk", l.folder.Launcher(), err)
	}
	if locked, _ := l.whole.TryRLockContext(ctx, retry); !locked {
		return fmt.Errorf("another process is using %s: wait for its end", l.folder.Dir)
	}
	return nil
}

// Release frees the locks.
func (l *Locks) Release() error { return errors.Join(l.whole.Unlock(), l.place.Unlock()) }
