package ledger

import (
	"cmp"
	"slices"
)

// Progress summarizes how far a job's decisions have advanced. A server compares the progress on its disk with the
// progress of the job's record to detect that the store was restored from a backup.
type Progress struct {
	Decision uint64 // number of the latest decision
	Timeline uint64
	// Step is the highest step of a recorded checkpoint. It never decreases, because checkpoints abandoned by a
	// rollback stay recorded in [State.Left].
	Step       uint64
	RestoredAt uint64 // see [State.RestoredAt]
	Lag        uint64 // the number of steps that the slowest rank lacks in the checkpoint at Step
}

// Progress returns the latest decision number, timeline and checkpoint step of s.
func (s *State) Progress() Progress {
	p := Progress{Decision: s.N, Timeline: s.Timeline, RestoredAt: s.RestoredAt}
	for _, id := range slices.Concat(s.Cuts, s.Left) {
		if lag := id.Step - s.Slowest(id); id.Step > p.Step || id.Step == p.Step && lag < p.Lag {
			p.Step, p.Lag = id.Step, lag
		}
	}
	return p
}

// Behind reports whether a record at p lacks decisions that a server had stored before the record was
// read. Decision numbers alone do not tell: other servers may have continued from an old record, and
// used the same numbers again. A record that was restored later is never behind.
func (p Progress) Behind(stored Progress) bool {
	return p.RestoredAt <= stored.Decision && (p.Decision < stored.Decision || p.Timeline < stored.Timeline || p.Step < stored.Step)
}

// Compare orders two states of one submission from old to new. Of two histories that have diverged, the
// history with the higher checkpoint is the newer.
func (p Progress) Compare(q Progress) int {
	return cmp.Or(cmp.Compare(p.RestoredAt, q.RestoredAt), cmp.Compare(p.Step, q.Step), cmp.Compare(q.Lag, p.Lag),
		cmp.Compare(p.Decision, q.Decision))
}
