package round

import (
	"cmp"
	"slices"

	"tributary/internal/core/ledger"
)

// InTime reports whether a contribution computed on version may count in step, that is, whether it is at most lag steps
// old.
func InTime(version, step, lag uint64) bool { return version <= step && step-version <= lag }

// Outcome describes what happened to a worker's in-flight contribution when a step closed.
type Outcome uint8

// The outcomes.
const (
	Pending  Outcome = iota // the contribution belongs to a later step
	Counted                 // the step included the contribution
	Replaced                // the step included another worker's contribution for the rank
	Missed                  // the step closed without the rank; the contribution may count in the next step if it is [InTime]
	Unknown                 // the worker missed the decision and must ask the shards
)

// Contribution identifies a gradient or client update that a worker has in flight.
type Contribution struct {
	By    ledger.Member
	Rank  int
	Step  uint64 // step that it is pushed to
	Asked uint64 // step that it was computed for
}

// Outcome returns what the Close decision d means for c. r is the round that d closes, or nil in a job without rounds.
// The caller must not have seen an earlier Close for c's step.
func (c Contribution) Outcome(d *ledger.Decision, r *ledger.Round) Outcome {
	switch by := d.Member(c.Rank); {
	case c.Step > d.Step:
		return Pending
	case c.Step < d.Step && r != nil && r.Lags(c.Rank) && r.Asked[c.Rank] == c.Asked: // r still expected it
		return Missed
	case c.Step < d.Step:
		return Unknown
	case by == c.By:
		return Counted
	case by.Worker != "":
		return Replaced
	}
	return Missed
}

// Absences is the set of steps that closed without one rank's contribution, stored as ascending ranges. The zero value
// is empty.
type Absences []absence

type absence struct{ lo, hi uint64 }

// maxAbsences limits the number of ranges in [Absences]. Beyond it, the oldest ranges are merged. A push that old may
// then be reported as late although it counted, but is never reported as applied if it was not.
const maxAbsences = 256

// Add adds step t to the set. t must be later than all steps added before.
func (a *Absences) Add(t uint64) {
	runs := *a
	if n := len(runs); n > 0 && runs[n-1].hi == t {
		runs[n-1].hi++
		return
	}
	if len(runs) == maxAbsences {
		runs[1].lo = runs[0].lo
		runs = runs[1:]
	}
	*a = append(runs, absence{t, t + 1})
}

// Has reports whether step t closed without the rank.
func (a Absences) Has(t uint64) bool { return a.Next(t) != t }

// Next returns the first step at or after t that is not in the set.
func (a Absences) Next(t uint64) uint64 {
	i, _ := slices.BinarySearchFunc(a, t, func(x absence, t uint64) int { return cmp.Compare(x.hi-1, t) })
	if i < len(a) && a[i].lo <= t {
		return a[i].hi
	}
	return t
}
