package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/cluster/restore"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
)

// LostKey is written by servers that have a job which the store has lost. It reserves the name: a
// job that was submitted again, say by a restarted script, would overwrite the checkpoints.
func LostKey(job string) string { return "lost." + job }

// Lost returns the names of the jobs that wait to be restored.
func Lost(ctx context.Context, a authority.Authority) (names []string, err error) {
	entries, err := a.List(ctx, LostKey(""))
	for _, e := range entries {
		names = append(names, strings.TrimPrefix(e.Key, LostKey("")))
	}
	return names, err
}

// CheckLost returns an error if a job waits to be restored.
func CheckLost(ctx context.Context, a authority.Authority, job string) error {
	_, err := a.Get(ctx, LostKey(job))
	if errors.Is(err, authority.ErrNotFound) || errors.Is(err, authority.ErrBadKey) {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("job %q was lost with the brokers' store: continue it with ps restore %[1]s, or give it up with ps delete %[1]s --force", job))
}

// Orphan is a job's folder on a server, of which the store knows nothing.
type Orphan struct {
	restore.Holding
	Record    json.RawMessage `json:"record"`              // of the job
	Submitted uint64          `json:"submitted,omitempty"` // revision of that
	Reached   uint64          `json:"reached,omitempty"`   // the last step in its metrics
}

// Restoration is how one job comes back, or why it cannot.
type Restoration struct {
	Job     *job.Record
	Decided *ledger.Record
	Step    uint64 // of the checkpoint, as people count
	Reached uint64 // the latest step that is known to have been made
	Err     error
}

// PlanRestore asks all live servers for jobs that the store lacks. It returns them sorted by name,
// and the servers. It changes nothing.
func PlanRestore(ctx context.Context, nc *nats.Conn, a authority.Authority) (all []Restoration, servers []string, err error) {
	leases, err := a.List(ctx, NodePrefix)
	if err != nil {
		return nil, nil, fmt.Errorf("list nodes: %w", err)
	}
	var revision uint64
	orphans := map[string][]Orphan{}
	for _, e := range leases {
		node := strings.TrimPrefix(e.Key, NodePrefix)
		var has map[string]Orphan
		if err := Ask(ctx, nc, node, "orphans", nil, &has); err != nil {
			return nil, nil, fmt.Errorf("%w; try again, or upgrade that server", err)
		}
		for name, o := range has {
			o.Node = node
			orphans[name] = append(orphans[name], o)
		}
		servers, revision = append(servers, node), max(revision, e.Revision)
	}
	for _, name := range slices.Sorted(maps.Keys(orphans)) {
		r := Restoration{Job: &job.Record{Name: name}}
		r.Err = r.plan(orphans[name], revision)
		all = append(all, r)
	}
	return all, servers, nil
}

// plan restores the job that had the name last.
func (r *Restoration) plan(orphans []Orphan, revision uint64) error {
	latest := slices.MaxFunc(orphans, func(a, b Orphan) int { return cmp.Compare(a.Submitted, b.Submitted) })
	rec, err := job.DecodeRecord(latest.Record)
	if err != nil {
		return err
	}
	pipe, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	var holdings []restore.Holding
	for _, o := range orphans {
		if o.Node == latest.Node || job.SameRecord(origin(o.Record), origin(latest.Record)) {
			holdings, r.Reached = append(holdings, o.Holding), max(r.Reached, o.Reached)
		}
	}
	if r.Decided, err = restore.Record(&pipe.Terms, holdings, revision); err != nil {
		return err
	}
	knows := slices.ContainsFunc(holdings, func(h restore.Holding) bool { return h.Decided.N > 0 || h.Node == rec.Coordinator })
	if !knows && len(r.Decided.Cuts) == 0 { // it would begin anew, and remove the checkpoints of servers that return
		return fmt.Errorf("%w: no live server has more of the job than its name; start %s again", restore.ErrIncomplete, rec.Coordinator)
	}
	r.Decided.Numerics = cmp.Or(r.Decided.Numerics, rec.Numerics)
	r.Job, r.Step = rec, r.Decided.Base.Step/pipe.Phases
	r.Reached = max(r.Reached, r.Step)
	return nil
}

// origin is [job.Record.Origin] of an encoded record; nil if that cannot be read.
func origin(record []byte) (b []byte) {
	if rec, err := job.DecodeRecord(record); err == nil {
		b, _ = rec.Origin() // nil after an error
	}
	return b
}

// Do writes the job and its decisions in one batch, which starts it.
func (r *Restoration) Do(ctx context.Context, a authority.Authority) error {
	name := r.Job.Name
	b, err := r.Job.Encode()
	if err != nil {
		return err
	}
	ops := []authority.Op{{Key: formerKey(name, 2), Value: refused}, {Key: RecordKey(name), Value: r.Decided.Encode()}, {Key: JobKey(name), Value: b}}
	if e, err := a.Get(ctx, LostKey(name)); err == nil {
		ops = append(ops, authority.Op{Key: e.Key, Expect: e.Revision, Delete: true})
	}
	if _, err = a.Batch(ctx, ops); errors.Is(err, authority.ErrConflict) {
		return fmt.Errorf("it was restored or submitted meanwhile: see ps status %s", name)
	}
	return err
}
