package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
	"tributary/internal/server/store"
)

// textFiles lists the files in a job's folder other than checkpoints. The label comes last, so that an interrupted
// removal is retried.
var textFiles = []string{metrics.MetricsFile, metrics.SnapshotFile, metrics.DecisionsFile, watch.EventsFile, watch.RoundsFile, "backup.json", labelFile}

// claimFolder prepares and labels the named job's folder before the job in the store entry e starts on this node. It
// ensures that files of an earlier submission are not mistaken for this job's, and that an outdated store does not
// damage the files of a later submission.
func (n *Node) claimFolder(ctx context.Context, name string, e authority.Entry) error {
	rec, err := n.opts.Compiler.Decode(e.Value)
	if err != nil {
		return err
	}
	err = n.prepareFolder(ctx, rec, e)
	for errors.Is(err, authority.ErrUnavailable) && !errors.Is(err, authority.ErrFull) && ctl.Sleep(ctx, firstPause) {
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

// prepareFolder removes the files of a deleted job, checks that the store is not older than the folder, and moves the
// files of an earlier submission that was not deleted into a subfolder.
func (n *Node) prepareFolder(ctx context.Context, rec *protocol.Job, e authority.Entry) error {
	if _, err := n.removeDeleted(ctx, rec.Name); err != nil {
		return err
	}
	c, err := n.checkStore(ctx, rec, e)
	if err == nil && c.decided != nil {
		n.warnOfUnusedBackup(rec.Name, c.decided.Sum())
	}
	if err != nil {
		return err
	}
	dir := checkpoint.Dir{Path: n.folderOf(rec.Name), Job: rec.Origin, SameJob: n.opts.Compiler.Same}
	// Without a label, checkpoint.Dir.Mark moves the files of another job shard by shard.
	if c.replaced() && (c.folder.Revision != 0 || n.opts.Compiler.Same(c.folder.Record.Origin, rec.Origin)) {
		if err := dir.MakeRoom("submission-"+c.folder.Record.Submission.String(), textFiles...); err != nil {
			return err
		}
	}
	const firstRelease = 2                                            // its numerics version
	if err := dir.Migrate(rec.Numerics == firstRelease); err != nil { // A shard that needs one of them reports that.
		n.opts.Logger.Warn("any checkpoints of the first release are not converted; restart this server to try again", "job", rec.Name, "err", err)
	}
	return nil
}

// removeDeletedAmong removes the files of those named jobs that are deleted, and logs any failure. It reads only their
// own tombstones, so its cost does not grow with the number of jobs that were ever deleted.
func (n *Node) removeDeletedAmong(ctx context.Context, names ...string) {
	for _, name := range names {
		_, err := n.removeDeleted(ctx, name)
		if err != nil && ctx.Err() == nil {
			n.opts.Logger.Warn("files of deleted jobs may be left", "err", err)
		}
		if errors.Is(err, authority.ErrUnavailable) {
			return
		}
	}
}

// purge handles a request to remove the files of the deleted job whose name is req. The reply is false while the job
// still runs on this node.
func (n *Node) purge(req []byte) (any, error) {
	return n.removeDeleted(context.Background(), string(req))
}

// removeDeleted removes the named job's folder if it belongs to a deleted job. ended is false if the job still runs on
// this node.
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
	l := n.identify(dir, job)
	if l.Backup != 0 {
		return true, n.removeBesideBackup(ctx, job, dir)
	}
	if deleted, err := n.deleted(ctx, job, l); !deleted || err != nil {
		return true, err
	}
	err = checkpoint.Dir{Path: dir}.Remove()
	if err == nil {
		err = removeFiles(dir, textFiles...)
	}
	if err != nil {
		return true, fmt.Errorf("node %s cannot remove the files of deleted job %q: %w", n.opts.Name, job, err)
	}
	_ = os.Remove(dir) // fails if the folder contains unrelated files, which are kept
	return true, nil
}

// removeFiles removes the named files of dir in order, and stops at the first error. A file need not exist.
func removeFiles(dir string, names ...string) error {
	for _, name := range names {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// deleted reports whether the folder with label l belongs to a deleted job of the given name. In doubt it reports
// false: a folder without a label belongs to the job that currently has the name.
func (n *Node) deleted(ctx context.Context, name string, l label) (bool, error) {
	tombstone, err := n.opts.Auth.Get(ctx, store.DeletedPrefix+name)
	if errors.Is(err, authority.ErrNotFound) || l.Backup != 0 { // A backup may bring a deleted job back.
		return false, nil
	}
	if err != nil {
		return false, err
	}
	named := l.job != nil && slices.Contains(store.DeletedSubmissions(tombstone.Value), l.job.Submission)
	e, err := n.opts.Auth.Get(ctx, store.JobKey(name))
	if err == nil {
		rec, err := n.opts.Compiler.Decode(e.Value)
		named = named && err == nil && rec.Submission != l.job.Submission
		return named || 0 < l.Revision && l.Revision < tombstone.Revision && tombstone.Revision < e.Revision, nil
	}
	if !errors.Is(err, authority.ErrNotFound) {
		return false, err
	}
	lost, err := n.opts.Auth.Get(ctx, store.LostKey(name))
	if err != nil && !errors.Is(err, authority.ErrNotFound) {
		return false, err
	}
	// A name that was reserved after the deletion belongs to a later submission.
	return named || l.Revision < tombstone.Revision && lost.Revision < tombstone.Revision, nil
}
