package round

import (
	"cmp"
	"slices"

	"tributary/ledger"
)

// InTime reports whether what was computed on a version may count in a step, at most lag later.
func InTime(version, step, lag uint64) bool { return version <= step && step-version <= lag }

// Outcome is what a closed step means for a contribution that a worker has in flight.
type Outcome uint8

// The outcomes.
const (
	Pending  Outcome = iota // it belongs to a later step
	Counted                 // the step closed with it,
	Replaced                // with that of another worker,
	Missed                  // or without its rank: it may count in the next one, if it is [InTime]
	Unknown                 // the worker missed the decision; shards know
)

// Contribution names one that is in flight.
type Contribution struct {
	By    ledger.Member
	Rank  int
	Step  uint64 // that it is pushed to,
	Asked uint64 // and that it was computed for
}

// Outcome is that of c when d closes a step of round r, or nil. The worker has not heard that c's step closed before.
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

// Absences are the steps that closed without a rank, as ascending runs. The zero value has none.
type Absences []absence

type absence struct{ lo, hi uint64 }

// maxAbsences bounds the runs. Older ones are joined: a push that old is called late though it may
// have counted, but never applied if it has not.
const maxAbsences = 256

// Add notes a step, which is later than all before.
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

// Next is the first step from t on that has not closed without the rank.
func (a Absences) Next(t uint64) uint64 {
	i, _ := slices.BinarySearchFunc(a, t, func(x absence, t uint64) int { return cmp.Compare(x.hi-1, t) })
	if i < len(a) && a[i].lo <= t {
		return a[i].hi
	}
	return t
}
