package protocol

import (
	"tributary/optim"
	"tributary/round"
)

// Versions is how many versions of the parameters a shard holds. A chunk at
// version t may wait for a rank whose worker died and whose step t is computed
// again, on version t−N, while others that had the rank's steps up to t+N are at
// version t+N+1. A later phase needs the version its update began with, a
// gradient at the previous parameters those.
func Versions(c round.Closing, staleness int, rule *optim.Spec) int {
	if c.Who == round.Each || c.Fragments > 0 {
		return 1
	}
	return 2*staleness + 2 + len(rule.Phases) - 1 + rule.History()
}

// EvalCopies is how many copies of the point of evaluation a shard keeps. A worker that
// evaluates version v owes a contribution to step v + staleness at most, but it may
// be one that is computed again: see [Versions] for how far others can be.
func EvalCopies(staleness int, every uint64) int {
	return int((2*uint64(max(staleness, 0))+1)/every) + 1
}

// EntryBytes is the memory that each chunk, step, rank and role takes on a shard before
// anything is staged.
const EntryBytes = 112

// RowsBytes is the most memory that a parameter takes in a staged row-sparse
// contribution: every second one is a run of its own, with 4 bytes of number and
// 8 of run in the tail and [RunBytes] beside it.
const RowsBytes = (4 + 8 + RunBytes) / 2

// RunBytes is what a shard keeps for a run of parameters.
const RunBytes = 12

// MaxStateBytes bounds the opaque state of one rank.
const MaxStateBytes = 1 << 20

// Recent is how many closed steps a running shard can lack, where decisions close them: each
// closes only when every shard holds what it counts.
func (t *Terms) Recent() int {
	if t.Closing.Who != round.Decided {
		return 0
	}
	return max(t.Staleness, 0) + 1
}
