package cluster

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/metrics"
	"tributary/job"
	"tributary/ledger"
)

// orphaned returns the labels of the jobs that have a folder here and no key in the store.
func (n *Node) orphaned(ctx context.Context) (map[string]label, error) {
	entries, err := os.ReadDir(n.opts.Dir)
	all := map[string]label{}
	for _, e := range entries {
		name, dir := strings.TrimSuffix(e.Name(), besideFile), filepath.Join(n.opts.Dir, e.Name())
		l := readLabel(dir)
		if !l.names(name) { // an earlier version wrote the folder, or the label is damaged
			if l = (label{Record: checkpoint.Dir{Path: dir}.Marked()}); !l.names(name) {
				continue
			}
		}
		if _, err := n.opts.Auth.Get(ctx, admin.JobKey(name)); errors.Is(err, authority.ErrNotFound) {
			all[name] = l
		} else if err != nil && !errors.Is(err, authority.ErrBadKey) {
			return nil, err
		}
	}
	return all, err
}

// names reports whether the label has the record of a job of this name.
func (l label) names(name string) bool {
	rec, err := job.DecodeRecord(l.Record)
	return err == nil && rec.Name == name
}

// reportOrphans says what to do about jobs that the store lacks.
func (n *Node) reportOrphans(ctx context.Context) {
	if names := n.reserveOrphans(ctx); len(names) > 0 {
		n.opts.Logger.Warn("the brokers' store lacks jobs that this server has; continue them with: ps restore", "jobs", strings.Join(names, ","))
	}
}

// reserveOrphans returns the names of jobs that the store lacks. It reserves those that this process saw
// being lost, and those that were interrupted. Others stay free, for scripts that start a new broker for each run.
func (n *Node) reserveOrphans(ctx context.Context) []string {
	all, _ := n.orphaned(ctx) // others say that the store or the disk is away
	for name, l := range all {
		if deleted, _ := n.deleted(ctx, name, l); deleted || n.opts.LostAt == 0 && !n.interrupted(l) {
			continue
		}
		if _, err := n.opts.Auth.CAS(ctx, authority.Op{Key: admin.LostKey(name)}); err != nil && !errors.Is(err, authority.ErrConflict) {
			n.opts.Logger.Warn("the name of a lost job is not reserved", "job", name, "err", err)
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// interrupted reports whether a job of a cluster had checkpoints and had not finished, as far as this node knows.
func (n *Node) interrupted(l label) bool {
	if n.opts.OneMachine {
		return false
	}
	o, _ := n.orphan(l) // its decisions are read before anything can fail
	return len(o.Decided.Cuts) > 0 && !o.Decided.Finished
}

// orphans answers with what this node has of jobs that the store lacks, by name.
func (n *Node) orphans([]byte) (any, error) {
	labels, err := n.orphaned(context.Background())
	all := map[string]admin.Orphan{}
	for name, l := range labels {
		if all[name], err = n.orphan(l); err != nil {
			break
		}
	}
	return all, err
}

func (n *Node) orphan(l label) (admin.Orphan, error) {
	o := admin.Orphan{Record: l.Record, Submitted: l.Revision}
	o.Node, o.Revision = n.opts.Name, max(l.Revision, n.opts.LostAt)
	rec, err := job.DecodeRecord(l.Record)
	var r *jobRun
	if err == nil {
		r, err = newJobRun(n, rec)
	}
	if err != nil {
		return o, nil // the command finds the same, and goes on with other jobs
	}
	o.Reached = metrics.LastStep(r.report())
	if decided, err := metrics.ReadRecord(r.dir, r.first()); err == nil && decided != nil {
		o.Decided = *decided.Sum()
	}
	for _, m := range o.Decided.Ranks {
		o.Revision = max(o.Revision, m.Incarnation)
	}
	files, err := checkpoint.Find(r.dir)
	highest := map[uint64]checkpoint.File{} // by timeline that the decisions lack: of the highest shard
	for _, f := range files {
		if f.Left && !slices.Contains(o.Decided.Cuts, f.Cut) { // the job may have returned to it
			continue
		}
		o.Files = append(o.Files, ledger.Part{Cut: f.Cut, Shard: f.Shard})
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
