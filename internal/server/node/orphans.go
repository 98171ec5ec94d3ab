package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/ctl"
	"tributary/internal/server/metrics"
	"tributary/internal/server/restore"
	"tributary/internal/server/store"
)

// An orphan is a job's folder on this server for which the store has no job: the store was lost, it is
// older than the job, or a server has halted the job because the store had an old record of it.

// folders returns the names of the jobs that may have a folder here, sorted.
func (n *Node) folders() (names []string, err error) {
	entries, err := os.ReadDir(n.opts.Dir)
	for _, e := range entries {
		if name := strings.TrimSuffix(e.Name(), besideFile); !e.Type().IsRegular() && comm.ValidToken(name) == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// orphaned returns the label of a job's folder and reports whether the folder is an orphan.
func (n *Node) orphaned(ctx context.Context, name string) (l label, is bool, err error) {
	if _, err = n.opts.Auth.Get(ctx, store.JobKey(name)); !errors.Is(err, authority.ErrNotFound) {
		return l, false, err
	}
	if l = n.identify(n.folderOf(name), name); l.job == nil {
		return l, false, nil
	}
	deleted, err := n.deleted(ctx, name, l)
	return l, !deleted && err == nil, err
}

// reportOrphans reserves the names of the jobs that have a folder here but are missing from the store, and logs how to
// restore them.
func (n *Node) reportOrphans(ctx context.Context) {
	if names := n.reserveOrphans(ctx); len(names) > 0 {
		n.adviseRestore(names...)
	}
}

// reportIfHalted logs how to restore a job that has just left the store, if another server has halted it. This server
// may not have noticed that the store is an old copy: other servers' writes can hide that before it reconnects.
func (n *Node) reportIfHalted(ctx context.Context, name string) {
	if _, err := n.opts.Auth.Get(ctx, store.LostKey(name)); err != nil {
		return
	}
	if _, is, _ := n.orphaned(ctx, name); is {
		n.adviseRestore(name)
	}
}

func (n *Node) adviseRestore(jobs ...string) {
	n.opts.Logger.Warn("the brokers' store lacks jobs that this server has; continue them with: tributary restore", "jobs", strings.Join(jobs, ","))
}

// reserveOrphans returns the names of all jobs that have a folder here but are missing from the store. It reserves
// these names where necessary, so that new jobs cannot take them.
func (n *Node) reserveOrphans(ctx context.Context) (orphans []string) {
	names, _ := n.folders() // an unavailable disk is reported elsewhere
	for _, name := range names {
		l, is, err := n.orphaned(ctx, name)
		if errors.Is(err, authority.ErrUnavailable) {
			break
		}
		if !is {
			continue
		}
		orphans = append(orphans, name)
		if err := n.reserve(ctx, l); err != nil && !errors.Is(err, authority.ErrConflict) {
			n.opts.Logger.Warn("the name of a lost job is not reserved", "job", name, "err", err)
		}
	}
	return orphans
}

// reserve marks the name of the orphaned job with label l as lost in the store, so that a new job cannot take it. It
// does so if the store is outdated, if this process saw the store being lost, or if the job was interrupted. Other
// names stay free, for scripts that start a new broker for each run.
func (n *Node) reserve(ctx context.Context, l label) error {
	lost := store.LostJob{Submission: l.job.Submission}
	stored := metrics.ReadProgress(n.folderOf(l.job.Name))
	switch {
	case n.wrote(l.Revision) && stored.Timeline > 0:
		lost.Reason = fmt.Sprintf("the store has no decision of the job, and %s has %s", n.opts.Name, n.describe(l.job, stored))
		if err := n.raiseTokens(ctx, max(l.Revision, stored.Decision)); err != nil {
			return err
		}
	case n.opts.LostAt == 0 && !n.interrupted(l):
		return nil
	}
	_, err := n.opts.Auth.CAS(ctx, authority.Op{Key: store.LostKey(l.job.Name), Value: lost.Encode()})
	return err
}

// interrupted reports whether this node's folder shows that the cluster job with label l had checkpoints and had not
// finished.
func (n *Node) interrupted(l label) bool {
	if n.opts.OneMachine {
		return false
	}
	o, _ := n.orphan(l) // the decisions are valid even after an error
	return len(o.Decided.Cuts) > 0 && !o.Decided.Finished
}

// orphanPage is the size in bytes at which a reply to an [ctl.OrphanRequest] ends its page. Tests lower it.
var orphanPage = 4 << 20

// orphans answers an [ctl.OrphanRequest] with one page.
func (n *Node) orphans(req []byte) (any, error) {
	var q ctl.OrphanRequest
	if err := json.Unmarshal(req, &q); err != nil {
		return nil, fmt.Errorf("request for lost jobs: %w", err)
	}
	names, err := n.folders()
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	page, size := map[string]json.RawMessage{}, 0
	for _, name := range names {
		if !q.Wants(name) {
			continue
		}
		l, is, err := n.orphaned(context.Background(), name)
		if err != nil {
			return nil, err
		}
		if dir := n.folderOf(name); !is && readLabel(dir).Backup != 0 { // The command must say that the job exists.
			l = n.identify(dir, name)
			is = l.job != nil
		}
		if !is {
			continue
		}
		o, err := n.orphan(l)
		if l.Backup != 0 {
			n.offerBackup(context.Background(), l, &o)
		}
		if err == nil {
			page[name], err = json.Marshal(o)
		}
		if err != nil {
			return nil, fmt.Errorf("job %q: %w", name, err)
		}
		if size += len(page[name]); size >= orphanPage {
			break
		}
	}
	return page, nil
}

// orphan describes the folder of the orphaned job with label l: its record, decisions and checkpoint files.
func (n *Node) orphan(l label) (ctl.Orphan, error) {
	o := ctl.Orphan{Record: l.Record, Submitted: l.Revision}
	o.Node, o.Revision = n.opts.Name, max(l.Revision, n.opts.LostAt)
	r, err := newJobRun(n, l.job)
	if err != nil {
		return o, nil // tributary restore gets the same error and continues with other jobs
	}
	o.Reached = metrics.LastStep(r.report())
	read := metrics.ReadRecordAndSnapshot
	if n.opts.Control == nil { // A command reads the folder of a run that has ended, and must not change it.
		read = metrics.ReadRecord
	}
	if decided, err := read(r.dir, r.first()); err == nil && decided != nil {
		o.Decided = *decided.Sum()
	}
	for _, m := range o.Decided.Ranks {
		o.Revision = max(o.Revision, m.Incarnation)
	}
	files, err := r.folder().Files()
	highest := map[uint64]checkpoint.File{} // for each undecided timeline, the highest shard's file
	for _, f := range files {
		if f.Left && !slices.Contains(o.Decided.Cuts, f.Cut) { // the job may have returned to it
			continue
		}
		part := ledger.Part{Cut: f.Cut, Shard: f.Shard}
		if r.pipe.Closing.Who == round.Each && f.Cut.Step > 0 && !slices.Contains(o.Decided.Cuts, f.Cut) {
			steps, err := f.RankSteps()
			if err != nil {
				continue // Without the ranks' steps, the job might finish although it lacks some.
			}
			if steps.Behind > 0 {
				o.Uneven = append(o.Uneven, restore.UnevenFile{Part: part, Steps: steps})
			}
		}
		o.Files = append(o.Files, part)
		if t := f.Cut.Timeline; t > o.Decided.Timeline && f.Shard >= highest[t].Shard {
			highest[t] = f
		}
	}
	for t, f := range highest {
		if f.Ends(r.pipe.Layout.P) {
			o.Shardings = append(o.Shardings, ledger.Sharding{Timeline: t, Shards: f.Shard + 1})
		}
	}
	return o, err
}
