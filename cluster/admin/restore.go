package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/server/restore"
	"tributary/internal/server/store"
	"tributary/job"
	"tributary/job/plan"
)

// Restoration is the plan to restore one lost job from the servers' disks. Err is set if the job cannot be restored.
type Restoration struct {
	Job     *job.Record
	Decided *ledger.Record
	Step    uint64 // the step of the checkpoint, as shown to users
	Reached uint64 // the latest step that is known to have been made
	Err     error
}

// PlanRestore asks the servers for the named jobs that the store lacks or, without names, for all of them. It returns a
// restoration plan for each job, sorted by name. It changes nothing.
func PlanRestore(ctx context.Context, ask Requester, a authority.Authority, servers []string, jobs ...string) (all []Restoration, err error) {
	orphans := map[string][]Orphan{}
	for _, node := range slices.Sorted(slices.Values(servers)) {
		if err := collectOrphans(ctx, ask, node, jobs, orphans); err != nil {
			return nil, fmt.Errorf("%w; try again", err)
		}
	}
	token, err := currentToken(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(orphans)) {
		r := Restoration{Job: &job.Record{Name: name}}
		r.Err = r.plan(orphans[name], token)
		if i := slices.IndexFunc(orphans[name], func(o Orphan) bool { return o.Backup }); i >= 0 {
			r.Err = r.checkBackup(ctx, a, &orphans[name][i])
		}
		all = append(all, r)
	}
	return all, nil
}

// checkBackup returns why the planned job cannot be restored, given that folder o has an unpacked backup of it.
func (r *Restoration) checkBackup(ctx context.Context, a authority.Authority, o *Orphan) error {
	name := r.Job.Name
	existing, err := a.Get(ctx, JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		if errors.Is(r.Err, restore.ErrIncomplete) || r.Err == nil && len(r.Decided.Cuts) == 0 {
			return fmt.Errorf("%w: the backup on %s lacks files, so unpack it again", restore.ErrIncomplete, o.Node)
		}
		return r.Err
	}
	if err != nil {
		return err
	}
	decided, err := ReadDecided(ctx, a, name, ledger.State{})
	if err != nil {
		return err
	}
	return fmt.Errorf("%s has a backup of step %d, but the job exists with a checkpoint at step %d: "+
		"to go back, first stop the job and run tributary delete %s, then unpack the backup again and restore it",
		o.Node, savedStep(o.Record, &o.Decided), savedStep(existing.Value, decided.Sum()), name)
}

// savedStep returns the step of the latest checkpoint in state, as users count it for the job with the given record.
func savedStep(record []byte, state *ledger.State) uint64 {
	if pipe, err := (plan.Compiler{}).Compile(record); err == nil {
		return pipe.Progress(state.SavedSteps())
	}
	return state.SavedSteps()
}

// collectOrphans requests all pages of orphaned jobs from one server and adds them to orphans.
func collectOrphans(ctx context.Context, ask Requester, node string, jobs []string, orphans map[string][]Orphan) error {
	for q := (OrphanRequest{Jobs: jobs}); ; {
		req, err := json.Marshal(q)
		if err != nil {
			return err
		}
		var page map[string]Orphan
		if err := ask(ctx, node, "orphans", req, &page); err != nil {
			return err
		}
		if len(page) == 0 {
			return nil
		}
		for name, o := range page {
			o.Node, q.After = node, max(q.After, name)
			orphans[name] = append(orphans[name], o)
		}
	}
}

// currentToken returns a fencing token that the store has reached.
func currentToken(ctx context.Context, a authority.Authority) (uint64, error) {
	leases, err := a.List(ctx, NodePrefix)
	if err != nil {
		return 0, fmt.Errorf("list nodes: %w", err)
	}
	// A job that was just taken out of this store may have made decisions since the leases were last renewed.
	halted, err := a.List(ctx, LostKey(""))
	if err != nil {
		return 0, fmt.Errorf("list lost jobs: %w", err)
	}
	offset, revision, err := store.ReadOffset(ctx, a)
	for _, e := range slices.Concat(leases, halted) {
		revision = max(revision, e.Revision)
	}
	return revision + offset, err
}

// latestSubmission selects, among the folders of one job name, those of the most recent submission, and returns them
// with that submission's newest record. Folders of other submissions are excluded even if their settings are equal.
func latestSubmission(orphans []Orphan) (folders []Orphan, rec *job.Record, err error) {
	all := make([]store.Submission, len(orphans))
	for i, o := range orphans {
		all[i] = store.Submission{Revision: o.Submitted, Decision: o.Decided.N}
		if all[i].Record, err = (plan.Compiler{}).Decode(o.Record); err != nil {
			return nil, nil, fmt.Errorf("on %s: %w", o.Node, err)
		}
	}
	latest := slices.MaxFunc(all, func(a, b store.Submission) int {
		return cmp.Or(a.Compare(b), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Decision, b.Decision))
	})
	for i, o := range orphans {
		if all[i].Compare(latest) == 0 {
			folders = append(folders, o)
		}
	}
	// A job that was amended has several records.
	newest := slices.MaxFunc(folders, func(a, b Orphan) int {
		return cmp.Or(cmp.Compare(a.Decided.RestoredAt, b.Decided.RestoredAt), cmp.Compare(a.Submitted, b.Submitted))
	})
	rec, err = job.DecodeRecord(newest.Record)
	return folders, rec, err
}

// plan fills r with the record, decisions and checkpoint step from which the latest submission among orphans can be
// restored. revision is the store's current fencing token.
func (r *Restoration) plan(orphans []Orphan, revision uint64) error {
	folders, rec, err := latestSubmission(orphans)
	if err != nil {
		return err
	}
	pipe, err := plan.Compile(rec)
	if err != nil {
		return err
	}
	var holdings []restore.Holding
	for _, o := range folders {
		holdings, r.Reached = append(holdings, o.Holding), max(r.Reached, o.Reached)
	}
	if r.Decided, err = restore.Record(&pipe.Terms, holdings, revision); err != nil {
		return err
	}
	knows := slices.ContainsFunc(holdings, func(h restore.Holding) bool { return h.Decided.N > 0 || h.Node == rec.Coordinator })
	if !knows && len(r.Decided.Cuts) == 0 { // it would restart, and delete the checkpoints of returning servers
		return fmt.Errorf("%w: no live server has more of the job than its name; start %s again", restore.ErrIncomplete, rec.Coordinator)
	}
	r.Decided.Numerics = cmp.Or(r.Decided.Numerics, rec.Numerics)
	r.Job, r.Step = rec, pipe.Progress(r.Decided.SavedSteps())
	r.Reached = max(r.Reached, r.Step)
	return nil
}

// Do writes the restored job and its decisions to the store in one batch, which starts the job.
func (r *Restoration) Do(ctx context.Context, a authority.Authority) error {
	name := r.Job.Name
	b, err := r.Job.Encode()
	if err != nil {
		return err
	}
	// [HaltOutdated] may have left a value there. The job's key protects a job that exists.
	record, err := store.Overwrite(ctx, a, RecordKey(name), r.Decided.Encode())
	if err != nil {
		return err
	}
	ops := []authority.Op{record, {Key: JobKey(name), Value: b}}
	if e, err := a.Get(ctx, LostKey(name)); err == nil {
		ops = append(ops, authority.Op{Key: e.Key, Expect: e.Revision, Delete: true})
	}
	if _, err = a.Batch(ctx, ops); errors.Is(err, authority.ErrConflict) {
		return fmt.Errorf("it was restored or submitted meanwhile: see tributary status %s", name)
	}
	return err
}
