package node

import (
	"bufio"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
	"tributary/internal/server/store"
)

// An operator may unpack a backup file into a folder that still has other checkpoints of the job. Until the job is
// restored, the folder has the backup's label, and only the backup's own checkpoint counts.

// backupState returns the job's state in the backup that was unpacked into dir, or the zero value if it is unreadable.
// That state is the first line of the journal; a job that still exists may have added more lines.
func backupState(dir string) ledger.State {
	f, err := os.Open(filepath.Join(dir, metrics.DecisionsFile))
	if err != nil {
		return ledger.State{}
	}
	defer f.Close()                               // only read
	line, _ := bufio.NewReader(f).ReadBytes('\n') // An incomplete line cannot be decoded.
	rec, err := ledger.DecodeRecord(line)
	if err != nil || rec.Sum().N != 1 {
		return ledger.State{}
	}
	return *rec.Sum()
}

// lacksKeys reports whether the store is known to have none of the keys.
func (n *Node) lacksKeys(ctx context.Context, keys ...string) bool {
	return !slices.ContainsFunc(keys, func(key string) bool {
		_, err := n.opts.Auth.Get(ctx, key)
		return !errors.Is(err, authority.ErrNotFound)
	})
}

// offerBackup limits o, which describes a folder with the backup label l, to the checkpoint of that backup.
func (n *Node) offerBackup(ctx context.Context, l label, o *ctl.Orphan) {
	name := l.job.Name
	state := backupState(n.folderOf(name))
	own := slices.DeleteFunc(slices.Clone(o.Files), func(p ledger.Part) bool { return !slices.Contains(state.Cuts, p.Cut) })
	whole := len(own) >= state.Parts(state.Newest(), len(l.job.Owners))
	if !whole && o.Decided.N > 1 && n.lacksKeys(ctx, store.JobKey(name), store.DeletedPrefix+name) {
		return // The job trained on and removed the backup's files. It was then lost with the store.
	}
	o.Backup, o.Decided, o.Files = true, state, own
	o.Shardings, o.Uneven, o.Reached = nil, nil, 0
}

// removeBesideBackup removes the checkpoints and metrics that a deleted job has left beside the backup in dir.
func (n *Node) removeBesideBackup(ctx context.Context, name, dir string) error {
	_, err := n.opts.Auth.Get(ctx, store.DeletedPrefix+name)
	if err != nil || !n.lacksKeys(ctx, store.JobKey(name), store.LostKey(name)) {
		return nil // The job is not known to be deleted.
	}
	files, err := checkpoint.Find(dir)
	kept := backupState(dir).Cuts
	for _, f := range files {
		if !slices.Contains(kept, f.Cut) {
			err = errors.Join(err, os.Remove(f.Path))
		}
	}
	return errors.Join(err, removeFiles(dir, metrics.MetricsFile, watch.EventsFile, watch.RoundsFile))
}

// warnOfUnusedBackup logs a warning if a job starts in a folder with a backup from which it was not restored.
func (n *Node) warnOfUnusedBackup(name string, decided *ledger.State) {
	dir := n.folderOf(name)
	if readLabel(dir).Backup == 0 {
		return
	}
	if backup := backupState(dir); !slices.Contains(decided.Cuts, backup.Newest()) || decided.RestoredAt == 0 {
		n.opts.Logger.Warn("an unpacked backup is not used, because its job exists; to go back to it, delete the job, "+
			"unpack the backup again and restore it", "job", name)
	}
}
