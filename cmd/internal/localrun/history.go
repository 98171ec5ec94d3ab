package localrun

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"tributary/cluster/node/coord"
	"tributary/cluster/node/metrics"
	"tributary/cmd/internal/export"
	"tributary/job"
	"tributary/job/plan"
	"tributary/ledger"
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
// It has no "|", because a shell would run a pasted command up to there, and the job would return to its start.
func (h *History) Choices() string { return joinSteps([]string{coord.FromStart}, h.KeptSteps()) }

func joinSteps(words []string, steps []uint64) string {
	for _, step := range steps {
		words = append(words, strconv.FormatUint(step, 10))
	}
	last := len(words) - 1
	if last == 0 {
		return words[0]
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// checkpointAt returns the checkpoint that a value of --from names. As the coordinator does, it also finds abandoned
// ones, and prefers a retained one, and then one that has all ranks at that step.
func (h *History) checkpointAt(from string) (ledger.CheckpointID, error) {
	if from == coord.FromStart {
		return ledger.CheckpointID{}, nil
	}
	step, err := strconv.ParseUint(from, 10, 64)
	found := slices.DeleteFunc(slices.Concat(h.State.Left, h.State.Cuts), func(id ledger.CheckpointID) bool {
		return err != nil || from != strconv.FormatUint(step, 10) || h.stepOf(id) != step && h.Plan.Progress(id.Step) != step
	})
	slices.Reverse(found)
	if len(found) > 0 {
		return found[max(0, slices.IndexFunc(found, func(id ledger.CheckpointID) bool { return h.State.Slowest(id) == id.Step }))], nil
	}
	choices := h.Choices()
	if left := h.stepsOf(h.State.Left); left != nil {
		choices += ", or the abandoned " + joinSteps(nil, left)
	}
	return ledger.CheckpointID{}, fmt.Errorf("job %q has no checkpoint at step %.40s: use --from %s; checkpoint.keep sets how many are kept",
		h.Record.Name, from, choices)
}
