// Package localrun finds the folder that `tributary run` keeps for a job. It connects commands to a run that is active,
// and reads the checkpoints of a run that has ended.
package localrun

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/rundir"
	"tributary/comm/broker"
	"tributary/internal/base/loopback"
)

// Run is the folder of a run.
type Run struct {
	Dir string
}

// match returns the paths in the run's folder that match the pattern.
func (r *Run) match(pattern string) (paths []string) {
	found, _ := fs.Glob(os.DirFS(r.Dir), pattern) // The patterns are valid.
	for _, name := range found {
		paths = append(paths, filepath.Join(r.Dir, name))
	}
	return paths
}

func (r *Run) serverFolders() []string { return r.match("cluster/ps-*") }

// Usage returns the disk usage of a job in each server's folder.
func (r *Run) Usage(job string) (all []checkpoint.Usage) {
	for _, server := range r.serverFolders() {
		all = append(all, checkpoint.Dir{Path: filepath.Join(server, job)}.Usage())
	}
	return all
}

// Active reports whether a launcher is using the folder.
func (r *Run) Active() bool {
	return rundir.Locked(r.Dir) || slices.ContainsFunc(r.serverFolders(), rundir.Locked)
}

// WhileActive returns a context that ends when the run has ended.
func (r *Run) WhileActive(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for r.Active() && admin.Sleep(ctx, 100*time.Millisecond) {
		}
	}()
	return ctx, cancel
}

// Access adds the address and the secrets of an active run to the connection flags. Secrets that the user gave stay,
// unless the run has a token of its own.
func (r *Run) Access(flags *cli.Broker) error {
	address, err := r.read(rundir.BrokersFile)
	if err != nil {
		return fmt.Errorf("the run in %s has not recorded its address: name its job, with the connection flags that it printed at its start", r.Dir)
	}
	flags.NATS = address
	switch {
	case flags.Creds != "":
	case strings.HasPrefix(address, "tls://"):
		flags.Creds = filepath.Join(r.Dir, "keys", "operator.creds")
	default:
		if flags.Records = broker.Records(rundir.StoreOfRun(r.Dir)); loopback.Recorded(flags.Records) {
			flags.Token = "" // It is that of another cluster.
		}
	}
	return nil
}

// read returns the text of a small file in the run's folder.
func (r *Run) read(name string) (string, error) {
	file, err := os.Open(filepath.Join(r.Dir, name))
	if err != nil {
		return "", err
	}
	defer file.Close() // only read
	text, err := io.ReadAll(io.LimitReader(file, 4<<10))
	return strings.TrimSpace(string(text)), err
}
