// Package round decides who is in a step, whom it waits for, when it closes and who counted.
// A step of a synchronous job is a round that asks everybody.
//
//   - [Closing], [Patience] and [Cohorts] are the terms of a job.
//   - A shard runs a [Closer]: streaming.go, decided.go or async.go.
//   - The coordinator and the federated simulation run [Members].
//   - A worker's session asks for the [Outcome] of what it has in flight.
//   - With fragments, a shard runs fragments.go, the coordinator [Calls], and each learner a [Pacer].
//
// The package is pure: no clock, no network. Its API may change.
package round

import "time"

// Who says which contributions make up a step.
type Who uint8

// Whose contributions make up a step.
const (
	Everybody Who = iota // those of every rank of the view
	Decided              // those that the coordinator's decision names
	Each                 // there are no steps: each is applied by itself
)

// Closing says how a step closes (docs/guarantees.md, C3 and C11): who is in,
// and whether sums over all shards must be known first. The zero value closes
// chunk by chunk, as soon as every rank has pushed it.
type Closing struct {
	Who  Who
	Sums bool // not with Each
	// Fragments, if not 0, is the number of parts of the model that the rounds of learners update in turn.
	Fragments int
}

// Atomic reports whether all chunks close together.
func (c Closing) Atomic() bool { return c != Closing{} }

// String is the name in documents and in explain.
func (c Closing) String() string {
	name := [...]string{"streaming", "atomic, by decision", "asynchronous"}[c.Who]
	switch {
	case c.Sums && c.Who == Decided:
		return name + " and reduction"
	case c.Sums:
		return "atomic, by reduction"
	}
	return name
}

// Patience says for whom a step or a round waits, and how long. The zero value waits
// for every rank that was asked.
type Patience struct {
	Enough   int           // with so many contributions it closes at once; 0: with all that were asked for
	Quorum   int           // without so many it does not close; 0: Enough
	Grace    time.Duration // how long it waits for more than a quorum
	Deadline time.Duration // the longest time; 0: any
	// Spread, if above 0, makes the deadline follow how long contributions take: their
	// median of late plus so many times their median deviation from it.
	Spread float64
	// Late counts contributions that come too late in the next step, if no more than
	// MaxLag steps came between.
	Late   bool
	MaxLag uint64
}

// The ways to apply a commit c to a learner's parameters x.
const (
	Shift   = "shift"   // x + (1 − mix)·(c − s), with s as the servers decoded it from the update
	Blend   = "blend"   // x + (1 − mix)·(c − x)
	Replace = "replace" // c
)
