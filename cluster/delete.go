package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/metrics"
	"tributary/comm"
	"tributary/watch"
)

// claimFolder makes a folder that of the job in e before it starts here: files of a deleted job
// of its name must not be taken for its own.
func (n *Node) claimFolder(ctx context.Context, job string, e authority.Entry) error {
	_, err := n.removeDeleted(ctx, job)
	for errors.Is(err, authority.ErrUnavailable) && admin.Pause(ctx, firstPause) {
		_, err = n.removeDeleted(ctx, job)
	}
	if err != nil {
		return err
	}
	if err := writeLabel(n.folderOf(job), e); err != nil {
		n.opts.Logger.Warn("the job's record is not kept on this disk", "job", job, "err", err)
	}
	return nil
}

// removeAllDeleted removes the files of all deleted jobs, also of those that this node missed.
func (n *Node) removeAllDeleted(ctx context.Context) {
	tombstones, err := n.opts.Auth.List(ctx, admin.DeletedPrefix)
	for _, e := range tombstones {
		_, why := n.removeDeleted(ctx, strings.TrimPrefix(e.Key, admin.DeletedPrefix))
		err = errors.Join(err, why)
	}
	if err != nil && ctx.Err() == nil {
		n.opts.Logger.Warn("files of deleted jobs may be left", "err", err)
	}
}

// purge answers whether a job has ended here and, if it was deleted, its files are gone.
func (n *Node) purge(req []byte) (any, error) {
	return n.removeDeleted(context.Background(), string(req))
}

// removeDeleted removes the files under a job's name if they are those of a deleted job. It
// reports false while the job runs here.
func (n *Node) removeDeleted(ctx context.Context, job string) (ended bool, err error) {
	if err := comm.ValidToken(job); err != nil {
		return false, fmt.Errorf("name of a job: %w", err)
	}
	n.removing.Lock()
	defer n.removing.Unlock()
	n.mu.Lock()
	runs := n.jobs[job] != nil
	n.mu.Unlock()
	dir := n.folderOf(job)
	if _, err := os.Stat(dir); runs || err != nil {
		return !runs, nil
	}
	if deleted, err := n.deleted(ctx, job, readLabel(dir)); !deleted || err != nil {
		return true, err
	}
	err = checkpoint.Dir{Path: dir}.Remove()
	// The label goes last, so that a removal that was broken off is repeated.
	for _, name := range []string{metrics.MetricsFile, metrics.DecisionsFile, watch.EventsFile, watch.RoundsFile, labelFile} {
		if err == nil {
			if err = os.Remove(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
	}
	if err != nil {
		return true, fmt.Errorf("node %s cannot remove the files of deleted job %q: %w", n.opts.Name, job, err)
	}
	_ = os.Remove(dir) // it stays if it has files of others
	return true, nil
}

// deleted reports whether a folder with this label is that of a deleted job. In doubt it is not:
// one without a label belongs to the job that has the name now.
func (n *Node) deleted(ctx context.Context, job string, l label) (bool, error) {
	tombstone, err := n.opts.Auth.Get(ctx, admin.DeletedPrefix+job)
	if errors.Is(err, authority.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	e, err := n.opts.Auth.Get(ctx, admin.JobKey(job))
	if errors.Is(err, authority.ErrNotFound) {
		return l.Revision < tombstone.Revision, nil
	}
	return 0 < l.Revision && l.Revision < tombstone.Revision && tombstone.Revision < e.Revision, err
}
