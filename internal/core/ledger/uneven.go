package ledger

import (
	"fmt"
	"hash/fnv"
	"slices"
)

// Uneven describes a checkpoint of an asynchronous job whose ranks are at different steps, because the job was stopped
// in place. The checkpoint is named after the step of the fastest rank, and users see that of the slowest.
type Uneven struct {
	Cut    CheckpointID `json:"cut"`
	Behind uint64       `json:"behind"` // the number of steps that the slowest rank lacks
	// Split is true if only some shards have applied a rank's last push. The checkpoint then resumes only on the same
	// number of shards.
	Split bool `json:"split,omitempty"`
}

// RankSteps summarizes the steps of the ranks in one shard's part of a checkpoint. It is zero if all ranks are at the
// checkpoint's step.
type RankSteps struct {
	Behind uint64 `json:"behind"` // the number of steps that the slowest rank lacks
	Hash   uint64 `json:"hash"`   // a hash of the steps of all ranks
}

// RankStepsOf summarizes the section "applied" of a checkpoint at the given step. That section holds the number of
// updates, followed by each rank's number of steps.
func RankStepsOf(step uint64, applied []float64) RankSteps {
	if len(applied) < 2 {
		return RankSteps{}
	}
	slowest := uint64(slices.Min(applied[1:]))
	if slowest >= step {
		return RankSteps{}
	}
	hash := fnv.New64a()
	fmt.Fprint(hash, applied)
	return RankSteps{Behind: step - slowest, Hash: hash.Sum64()}
}

// CombineRankSteps describes checkpoint id, given the summaries of all its parts.
func CombineRankSteps(id CheckpointID, parts []RankSteps) Uneven {
	u := Uneven{Cut: id}
	for _, part := range parts {
		u.Behind = max(u.Behind, part.Behind)
		u.Split = u.Split || part != parts[0]
	}
	return u
}

// Unevenness returns the entry of s.Uneven for checkpoint id, or the zero value if all its ranks are at one step.
func (s *State) Unevenness(id CheckpointID) Uneven {
	if i := slices.IndexFunc(s.Uneven, func(u Uneven) bool { return u.Cut == id }); i >= 0 {
		return s.Uneven[i]
	}
	return Uneven{}
}

// Slowest returns the number of steps that every rank has made in checkpoint id.
func (s *State) Slowest(id CheckpointID) uint64 {
	return id.Step - min(id.Step, s.Unevenness(id).Behind)
}

// SavedSteps returns the number of steps that every rank has made in the latest checkpoint.
func (s *State) SavedSteps() uint64 { return s.Slowest(s.Newest()) }

// Supersedes reports whether a checkpoint of the current timeline at the given step is newer than the latest recorded
// one. While slow ranks catch up, that includes a checkpoint of the same step.
func (s *State) Supersedes(step uint64) bool {
	return step > s.Newest().Step || s.CatchingUp && step == s.Newest().Step
}

// recordCheckpoint applies a Checkpoint decision, and forgets the checkpoints that are no longer retained.
func (s *State) recordCheckpoint(d *Decision) {
	keep := s.Keep
	if keep == 0 || d.Extra {
		keep = len(s.Cuts) + 1
	}
	id := CheckpointID{d.Timeline, d.Step}
	before := s.Cuts
	s.Cuts = last(slices.DeleteFunc(slices.Clone(before), s.isTemporary), id, keep)
	s.keepEarlier(d, before)
	s.SavedAt = d.Time
	s.Extra = ExtraCheckpoint{}
	if d.Extra {
		s.Extra = ExtraCheckpoint{id, d.Trained}
	}
	s.Single, s.CatchingUp = d.Single, false
	var uneven []Uneven // Copies of the state share the old slice.
	for _, u := range s.Uneven {
		if u.Cut == s.Base || slices.Contains(s.Cuts, u.Cut) || slices.Contains(s.Left, u.Cut) {
			uneven = append(uneven, u)
		}
	}
	if d.Behind > 0 {
		uneven = append(uneven, Uneven{id, d.Behind, d.Split})
	}
	s.Uneven = uneven
}
