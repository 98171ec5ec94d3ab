package ledger

import (
	"cmp"
	"slices"
)

// Fork records that a timeline did not simply continue from the latest checkpoint: the job went back to another one, or
// was restored from the servers' folders.
type Fork struct {
	Timeline uint64       `json:"timeline"`
	From     CheckpointID `json:"from"`
}

// Compare orders checkpoints by the time at which they were taken.
func (id CheckpointID) Compare(other CheckpointID) int {
	return cmp.Or(cmp.Compare(id.Timeline, other.Timeline), cmp.Compare(id.Step, other.Step))
}

// Abandoned reports whether the job's history is known not to descend from checkpoint id, which need not be retained.
// It reports false for a checkpoint that was recorded after the decisions in s.
func (s *State) Abandoned(id CheckpointID) bool {
	if slices.Contains(s.Left, id) { // Releases up to 0.5.0 recorded no forks.
		return true
	}
	var tip *CheckpointID // the ancestor that the walk has reached; nil stands for the present
	for _, fork := range slices.Backward(s.Forks) {
		if tip != nil && fork.Timeline > tip.Timeline {
			continue // This fork began a branch that was abandoned itself.
		}
		if id.Timeline >= fork.Timeline {
			break
		}
		tip = &fork.From
	}
	return tip != nil && id.Compare(*tip) > 0
}
