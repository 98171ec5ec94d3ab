package protocol

import (
	"tributary/internal/core/round"
	"tributary/optim"
)

// Versions returns the number of parameter versions that a shard must keep in memory.
//
// With staleness N, a chunk at version t may wait for a failed worker's step t to be recomputed on version t−N, while
// other chunks have reached version t+N+1. A later phase of a rule also needs the version that its update began with,
// and some rules need the previous parameters.
func Versions(c round.Closing, staleness int, rule *optim.Spec) int {
	if c.Who == round.Each || c.Fragments > 0 {
		return 1
	}
	return 2*staleness + 2 + len(rule.Phases) - 1 + rule.History()
}

// EvalCopies returns the number of copies of the evaluation parameters that a shard must keep when workers evaluate
// once in every steps. A worker that evaluates version v blocks step v + staleness at the latest, but that step may be
// recomputed: see [Versions] for how far other chunks can advance.
func EvalCopies(staleness int, every uint64) int {
	return int((2*uint64(max(staleness, 0))+1)/every) + 1
}

// EntryBytes is the size of an empty staging entry. A shard allocates one for each chunk, step, rank and role.
const EntryBytes = 112

// RowsBytes is the worst-case memory per parameter of a staged row-sparse contribution. In that case every second
// parameter is a separate run, which takes 4 bytes for its value, 8 for its range and [RunBytes] on the shard.
const RowsBytes = (4 + 8 + RunBytes) / 2

// RunBytes is the memory that a shard uses to index one run of consecutive parameters in a row-sparse contribution.
const RunBytes = 12

// MaxStateBytes is the longest state of a rank that travels in one message. Longer ones travel in pieces, and count
// against the job's memory budget.
const MaxStateBytes = 1 << 20

// Recent returns the maximum number of committed steps that a running shard can lag behind, or 0 if steps do not commit
// by the coordinator's decision. The lag is bounded because a step commits only when every shard has its contributions.
func (t *Terms) Recent() int {
	if t.Closing.Who != round.Decided {
		return 0
	}
	return max(t.Staleness, 0) + 1
}

// StreamQueueBytes bounds the inputs that wait for a shard in its primary, and those that wait in its backup.
const StreamQueueBytes = 16 << 20
