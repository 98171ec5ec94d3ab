package round

import "time"

// StragglerPolicy specifies how many contributions a step or round waits for, and for how long. The zero value waits
// for every rank that was asked.
type StragglerPolicy = Patience

// The struct keeps its released name, and the new name is the alias, because apidiff does not follow a renamed type
// into other packages.

// Deprecated: Use [StragglerPolicy].
type Patience struct {
	Enough   int           // number of contributions with which the step closes at once; 0 means all
	Quorum   int           // minimum number of contributions; 0 means Enough
	Grace    time.Duration // extra time for stragglers once the quorum is reached
	Deadline time.Duration // maximum duration of a step; 0 means none
	// Spread, if above 0, makes the deadline adaptive: the median duration of recent contributions plus Spread times
	// their median absolute deviation.
	Spread float64
	// Late lets a contribution that misses its step count in a later one, at most MaxLag steps later.
	Late   bool
	MaxLag uint64
}

// Deprecated: Use [Quorum.Drop].
func (g *Quorum) Excuse(rank int) { g.Drop(rank) }

// Deprecated: Use [Quorum.AbortStep].
func (g *Quorum) Void() { g.AbortStep() }
