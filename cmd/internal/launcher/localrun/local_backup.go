package localrun

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/export"
	"tributary/job"
)

// openLocalBackup returns the job in the local backup that a launcher of several machines has kept. It returns nil unless
// there is one of the job's history, with more than the given number of steps.
func (r *Run) openLocalBackup(name string, steps uint64) *SavedJob {
	b, f, err := export.OpenLocalBackup(r.Dir, name, func(string) {})
	if err != nil {
		return nil
	}
	defer f.Close() // only read
	if h, err := r.History(name); err == nil && h.Disowns(b) || b.Slowest <= steps {
		return nil
	}
	return &SavedJob{Record: b.Record, run: r, plan: b.Plan, state: b.State, inBackup: true}
}

// unpackLocalBackup opens the local backup of a job. The unpacked files are removed at once, and stay readable while open.
func (r *Run) unpackLocalBackup(ctx context.Context, name string, progress func(string)) (*admin.Checkpoint, error) {
	b, f, err := export.OpenLocalBackup(r.Dir, name, progress)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	defer context.AfterFunc(ctx, func() { f.Close() })()
	r.warnIfOlder(b)
	scratch, err := os.MkdirTemp(filepath.Dir(f.Name()), ".unpacked-")
	if err != nil { // The run's folder may be read-only.
		if scratch, err = os.MkdirTemp("", "tributary-unpacked-"); err != nil {
			return nil, err
		}
	}
	defer os.RemoveAll(scratch)
	dir := filepath.Join(scratch, "cluster", "ps-1", name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := b.Unpack(dir); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	j, err := (&Run{Dir: scratch}).Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return j.Checkpoint(ctx, progress)
}

// recordedSteps returns the steps in the job's latest checkpoint according to the folder's decisions.
func (r *Run) recordedSteps(rec *job.Record) uint64 {
	h, err := r.History(rec.Name)
	if err != nil || h.Record.SubmissionID() != rec.SubmissionID() {
		return 0
	}
	return h.State.SavedSteps()
}

// warnIfOlder says so if the job has recorded a later checkpoint than that of the local backup.
func (r *Run) warnIfOlder(b *export.BackupReader) {
	if latest := r.recordedSteps(b.Record); latest > b.Slowest {
		cli.Waiting(fmt.Sprintf("warning: this machine's local backup is of step %d; for step %d, copy the other machines' folders cluster/ps-N into %s",
			b.Step(), b.Plan.Progress(latest), r.Dir))
	}
}
