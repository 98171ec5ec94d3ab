package localrun

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
	"tributary/internal/server/coord"
	"tributary/internal/server/metrics"
	"tributary/job"
	"tributary/job/plan"
)

// History is a job with the decisions that are known of it.
type History struct {
	Record *job.Record
	Plan   *plan.Pipeline
	State  ledger.State
}

// History returns the latest submission of the named job in the folder, with the latest decisions that a server has of
// it. It needs no checkpoint file, so it works on any one machine of a run.
func (r *Run) History(name string) (*History, error) {
	var latest *History
	for _, server := range r.serverFolders() {
		h, err := HistoryIn(filepath.Join(server, name))
		if err == nil && (latest == nil || h.follows(latest)) {
			latest = h
		}
	}
	if latest == nil {
		return nil, fmt.Errorf("%s has no record of job %q", r.Dir, name)
	}
	return latest, nil
}

// HistoryIn reads a server's folder of a job.
func HistoryIn(dir string) (*History, error) {
	rec, err := export.JobIn(dir)
	if err != nil {
		return nil, err
	}
	h := &History{Record: rec}
	if h.Plan, err = plan.Compile(rec); err != nil {
		return nil, err
	}
	// A server that has just joined the job has no decisions yet.
	if decided, err := metrics.ReadRecord(dir, ledger.State{Keep: h.Plan.Checkpoints}); err == nil && decided != nil {
		h.State = *decided.Sum()
	}
	return h, nil
}

// ReadHistory reads the decisions of a job from the store.
func ReadHistory(ctx context.Context, store authority.Authority, rec *job.Record) (*History, error) {
	pipe, err := plan.Compile(rec)
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", rec.Name, err)
	}
	decided, err := admin.ReadDecided(ctx, store, rec.Name, ledger.State{Keep: pipe.Checkpoints})
	if err != nil {
		return nil, fmt.Errorf("job %q: %w", rec.Name, err)
	}
	return &History{Record: rec, Plan: pipe, State: *decided.Sum()}, nil
}

// Step returns the step of the latest checkpoint, as users count it.
func (h *History) Step() uint64 { return h.Plan.Progress(h.State.SavedSteps()) }

// Parts returns the number of files of a checkpoint.
func (h *History) Parts(id ledger.CheckpointID) int { return h.State.Parts(id, h.Plan.Shards) }

func (h *History) follows(other *History) bool {
	if own, its := h.Record.SubmissionID(), other.Record.SubmissionID(); own != its {
		return own > its
	}
	return h.State.Progress().Compare(other.State.Progress()) > 0
}

// Disowns reports whether a backup is known not to belong to the job's history.
func (h *History) Disowns(b *export.BackupReader) bool {
	if own, its := h.Record.SubmissionID(), b.Record.SubmissionID(); own != its {
		return own > its
	}
	return h.State.Abandoned(b.Checkpoint)
}

// stepOf returns the step of a checkpoint, as users count it.
func (h *History) stepOf(id ledger.CheckpointID) uint64 { return h.Plan.Progress(h.State.Slowest(id)) }

func (h *History) stepsOf(ids []ledger.CheckpointID) (steps []uint64) {
	for _, id := range ids {
		steps = append(steps, h.stepOf(id))
	}
	slices.Sort(steps)
	return slices.Compact(steps)
}

// KeptSteps returns the steps of the retained checkpoints, in ascending order.
func (h *History) KeptSteps() []uint64 { return h.stepsOf(h.State.Cuts) }

// Choices returns the values of `tributary resume --from` that lead back in the job's history, as in "start, 10 or 20".
// It leaves out the checkpoints that are known to be lost, so it may return "".
func (h *History) Choices(isLost func(ledger.CheckpointID) bool) string {
	words := h.wordsFor(h.State.Cuts, isLost)
	if !isLost(ledger.CheckpointID{}) {
		words = slices.Insert(words, 0, coord.FromStart)
	}
	return shell.Choices(words)
}

func (h *History) wordsFor(ids []ledger.CheckpointID, isLost func(ledger.CheckpointID) bool) (words []string) {
	for _, step := range h.stepsOf(slices.DeleteFunc(slices.Clone(ids), isLost)) {
		words = append(words, strconv.FormatUint(step, 10))
	}
	return words
}

// CheckpointAt returns the checkpoint that a value of --from names. As the coordinator does, it also finds abandoned
// ones, and prefers a retained one, and then one that has all ranks at that step.
func (h *History) CheckpointAt(from string) (_ ledger.CheckpointID, ok bool) {
	if from == coord.FromStart {
		return ledger.CheckpointID{}, true
	}
	step, err := strconv.ParseUint(from, 10, 64)
	found := slices.DeleteFunc(slices.Concat(h.State.Left, h.State.Cuts), func(id ledger.CheckpointID) bool {
		return err != nil || from != strconv.FormatUint(step, 10) || h.stepOf(id) != step && h.Plan.Progress(id.Step) != step
	})
	if len(found) == 0 {
		return ledger.CheckpointID{}, false
	}
	slices.Reverse(found)
	return found[max(0, slices.IndexFunc(found, func(id ledger.CheckpointID) bool { return h.State.Slowest(id) == id.Step }))], true
}

// Choices is [History.Choices] for a run that has ended. The files of a retained checkpoint may be on other machines, so
// it counts as lost only if the run has had no other server than the folder's.
func (r *Run) Choices(h *History) string {
	isOwn := func(node string) bool { return rundir.Exists(filepath.Join(r.Dir, "cluster", node)) }
	hasAll := len(r.match("cluster/machine-*.json")) == 0 && !slices.ContainsFunc(h.State.Servers, func(s ledger.Server) bool { return !isOwn(s.Node) })
	lacks := r.lacksParts(h)
	return h.Choices(func(id ledger.CheckpointID) bool { return hasAll && id.Step > 0 && lacks(id) })
}

// lacksParts returns a function that reports whether the folder lacks a file of a checkpoint.
func (r *Run) lacksParts(h *History) func(ledger.CheckpointID) bool {
	has := map[ledger.Part]bool{}
	for _, server := range r.serverFolders() {
		dir := checkpoint.Dir{Path: filepath.Join(server, h.Record.Name), SameJob: job.SameRecord}
		dir.Job = dir.Marked()
		files, _ := dir.Files() // A server cannot use a folder that is unreadable.
		for _, f := range files {
			has[ledger.Part{Cut: f.Cut, Shard: f.Shard}] = true
		}
	}
	return func(id ledger.CheckpointID) bool {
		for shard := range h.Parts(id) {
			if !has[ledger.Part{Cut: id, Shard: shard}] {
				return true
			}
		}
		return false
	}
}

// noCheckpoint returns the error for a value of --from that names no checkpoint. A restore abandons the checkpoints that
// have lost parts, so the error offers an abandoned one only if the folder has all of its files.
func (r *Run) noCheckpoint(h *History, from string) error {
	choices := r.Choices(h)
	if left := h.wordsFor(h.State.Left, r.lacksParts(h)); left != nil {
		choices += ", or the abandoned " + shell.Choices(left)
	}
	return fmt.Errorf("job %q has no checkpoint at step %.40s: use --from %s; checkpoint.keep sets how many are kept",
		h.Record.Name, from, choices)
}
