package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/server/host"
	"tributary/internal/server/roster"
)

// drain handles a request to move all jobs off this node. The reply lists the jobs that still depend on the node. It
// returns an error if the node's disk has checkpoints that no other server will copy. Unless the drain has finished,
// it lapses when the requests end.
func (n *Node) drain([]byte) (any, error) {
	state := &n.draining
	state.mu.Lock()
	defer state.mu.Unlock()
	if state.lapse != nil {
		state.lapse.Stop()
	}
	defer func() { state.lapse = time.AfterFunc(drainLapse, n.stay) }()
	if n.leaving.Load() == stays {
		if err := n.checkCopyable(); err != nil {
			return nil, err
		}
	}
	d := n.leave(drains)
	if len(d.Needs) > 0 {
		return d, nil
	}
	err := n.checkCopyable()
	state.finished = state.finished || err == nil
	return d, err
}

// checkCopyable returns an error if a job's folder on this node has a checkpoint that the servers' heartbeats do
// not cover, so that stopping the node might lose its last copy.
func (n *Node) checkCopyable() error {
	entries, err := os.ReadDir(n.opts.Dir)
	if err != nil {
		return fmt.Errorf("%s cannot tell which checkpoints it has: %w", n.opts.Name, err)
	}
	for _, e := range entries {
		dir := filepath.Join(n.opts.Dir, e.Name())
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			continue
		}
		files, err := checkpoint.Find(dir)
		if err != nil && readLabel(dir).Record != nil { // other folders, such as lost+found, may be closed to this user
			return fmt.Errorf("%s cannot tell which checkpoints it has: %w", n.opts.Name, err)
		}
		if len(files) == 0 {
			continue
		}
		name := strings.TrimSuffix(e.Name(), besideFile)
		r := n.run([]byte(name))
		switch {
		case r != nil:
			err = r.checkCopyable(files)
		case readLabel(dir).Record != nil || checkpoint.Dir{Path: dir}.Marked() != nil:
			err = fmt.Errorf("%s has checkpoints of job %q, which the brokers' store lacks or this server cannot run, so they would not be copied; "+
				"run tributary restore %[2]s first, or remove %s if you no longer need it", n.opts.Name, name, dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkCopyable returns an error if one of the files belongs to a retained checkpoint but is not offered to other
// servers for copying. This is the case for files in the format of the first release.
func (r *jobRun) checkCopyable(files []checkpoint.File) error {
	var kept []ledger.CheckpointID
	if d := r.host.Load(); d != nil {
		d.look(func(h *host.Host) { kept = slices.Concat(h.Ledger().Cuts, h.Ledger().Left) })
	}
	var offered roster.Files
	if err := r.folder().List(func(ledger.CheckpointID) bool { return true },
		func(p ledger.Part, _ uint32) { offered = offered.With(roster.File{Part: p}) }); err != nil {
		return nil // a running job removes old files meanwhile, and the drain checks again before it ends
	}
	for _, f := range files {
		if !slices.Contains(kept, f.Cut) || offered.Has(ledger.Part{Cut: f.Cut, Shard: f.Shard}) || !r.folder().Serves(f.Shard) {
			continue
		}
		if _, err := os.Stat(f.Path); err == nil {
			return fmt.Errorf("job %q keeps %s, whose format servers do not copy; move the file to the job's folder on another server by hand", r.rec.Name, f.Path)
		}
	}
	return nil
}
