package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/node/metrics"
	"tributary/comm"
	"tributary/job"
	"tributary/watch"
)

// textFiles are a submission's files beside its checkpoints. The label is last, so that a removal that was broken off is repeated.
var textFiles = []string{metrics.MetricsFile, metrics.DecisionsFile, watch.EventsFile, watch.RoundsFile, labelFile}

// claimFolder makes a folder that of the job in e before it starts here. Files of an earlier submission of the
// name must not be taken for its own, and an old store must not harm the files of a later one.
func (n *Node) claimFolder(ctx context.Context, name string, e authority.Entry) error {
	rec, err := job.DecodeRecord(e.Value)
	if err != nil {
		return err
	}
	err = n.prepareFolder(ctx, rec, e)
	for errors.Is(err, authority.ErrUnavailable) && !errors.Is(err, authority.ErrFull) && admin.Pause(ctx, firstPause) {
		err = n.prepareFolder(ctx, rec, e)
	}
	if err != nil {
		return err
	}
	n.readTokenOffset(ctx) // the job may have been restored just now
	if err := writeLabel(n.folderOf(name), e); err != nil {
		n.opts.Logger.Warn("the job's record is not kept on this disk", "job", name, "err", err)
	}
	return nil
}

// prepareFolder removes the files of a deleted job, checks the store against the folder, and moves an
// earlier submission that was not deleted out of the way.
func (n *Node) prepareFolder(ctx context.Context, rec *job.Record, e authority.Entry) error {
	if _, err := n.removeDeleted(ctx, rec.Name); err != nil {
		return err
	}
	c, err := n.checkStore(ctx, rec, e)
	if err != nil || !c.replaced() {
		return err
	}
	if c.folder.Revision == 0 && !job.SameRecord(origin(c.folder.Record), origin(rec)) {
		return nil // without a label each mark speaks only for its shard, and checkpoint.Dir.Mark makes room
	}
	dir := checkpoint.Dir{Path: n.folderOf(rec.Name), Job: origin(rec), SameJob: job.SameRecord}
	return dir.MakeRoom("submission-"+c.folder.Record.SubmissionID().String(), textFiles...)
}

// origin is [job.Record.Origin] of a record that was decoded, and can therefore be encoded.
func origin(rec *job.Record) []byte {
	text, _ := rec.Origin()
	return text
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
	if deleted, err := n.deleted(ctx, job, identify(dir, job)); !deleted || err != nil {
		return true, err
	}
	err = checkpoint.Dir{Path: dir}.Remove()
	for _, name := range textFiles {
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
func (n *Node) deleted(ctx context.Context, name string, l label) (bool, error) {
	tombstone, err := n.opts.Auth.Get(ctx, admin.DeletedPrefix+name)
	if errors.Is(err, authority.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	named := l.job != nil && slices.Contains(admin.DeletedSubmissions(tombstone.Value), l.job.SubmissionID())
	e, err := n.opts.Auth.Get(ctx, admin.JobKey(name))
	if err == nil {
		rec, err := job.DecodeRecord(e.Value)
		named = named && err == nil && rec.SubmissionID() != l.job.SubmissionID()
		return named || 0 < l.Revision && l.Revision < tombstone.Revision && tombstone.Revision < e.Revision, nil
	}
	if !errors.Is(err, authority.ErrNotFound) {
		return false, err
	}
	lost, err := n.opts.Auth.Get(ctx, admin.LostKey(name))
	if err != nil && !errors.Is(err, authority.ErrNotFound) {
		return false, err
	}
	// A name that was reserved after the deletion belongs to a later submission.
	return named || l.Revision < tombstone.Revision && lost.Revision < tombstone.Revision, nil
}
