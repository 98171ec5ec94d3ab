package restore

import "tributary/internal/core/ledger"

// UnevenFile is a part of a checkpoint in which some ranks of an asynchronous job are behind the checkpoint's step.
type UnevenFile struct {
	Part  ledger.Part      `json:"part"`
	Steps ledger.RankSteps `json:"steps"`
}

// unevenness describes the ranks' steps in checkpoint id. It uses the decision that recorded the checkpoint or, if no
// server has that decision, the checkpoint's files.
func (f *found) unevenness(id ledger.CheckpointID) ledger.Uneven {
	parts := make([]ledger.RankSteps, f.led.Parts(id, f.Shards))
	for _, h := range f.all {
		if u := h.Decided.Unevenness(id); u.Behind > 0 {
			return u
		}
		for _, file := range h.Uneven {
			if k := file.Part.Shard; file.Part.Cut == id && 0 <= k && k < len(parts) {
				parts[k] = file.Steps
			}
		}
	}
	return ledger.CombineRankSteps(id, parts)
}
