package localrun

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cmd/internal/local/rundir"
)

// EndRequest is how `tributary stop` asks a launcher of a list to exit, and to end the other launchers. It is the content
// of a file in the launcher's folder.
type EndRequest string

// These are the requests.
const (
	NoEnd          EndRequest = ""
	EndNow         EndRequest = "now"
	EndIfWaiting   EndRequest = "if waiting" // Only if the launchers wait to resume the run, or are about to.
	endRequestFile            = "stop"
)

// TakeEndRequest removes the request from a launcher's folder, and returns it.
func TakeEndRequest(launcher string) EndRequest {
	path := filepath.Join(launcher, endRequestFile)
	text, err := os.ReadFile(path)
	if err == nil {
		_ = os.Remove(path) // Otherwise the launcher reads it again, which changes nothing.
	}
	return EndRequest(text)
}

// HasLaunchers reports whether a live launcher of a list uses the folder.
func (r *Run) HasLaunchers() bool { return len(r.launchers()) > 0 }

// RequestEnd leaves a request for each live launcher of the folder.
func (r *Run) RequestEnd(q EndRequest) error { return requestEnd(r.launchers(), q) }

func requestEnd(launchers []liveLauncher, q EndRequest) (err error) {
	for _, l := range launchers {
		err = errors.Join(err, checkpoint.WriteFile(filepath.Join(l.dir, endRequestFile), []byte(q)))
	}
	return err
}

// EndLaunchers ends the launchers that use the folder, and those that they reach. It returns when the former have exited.
func (r *Run) EndLaunchers(ctx context.Context) error {
	hasExited := func(l liveLauncher) bool { return !rundir.Locked(l.dir) }
	// It lists them once, because frozen launchers look alive when the others are gone.
	for left := r.launchers(); len(left) > 0; left = slices.DeleteFunc(left, hasExited) {
		if err := requestEnd(left, EndNow); err != nil { // A launcher that is just starting discards the first request.
			return err
		}
		if !admin.Sleep(ctx, 250*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}
