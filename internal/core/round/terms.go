// Package round decides which ranks a step waits for, when it closes (commits), and which contributions it includes. A
// step of a synchronous job is a round that asks every rank.
//
// [Closing], [StragglerPolicy] and [Cohorts] are a job's settings. Each shard runs a [Closer]. The coordinator and the
// federated simulation run [Members]. A worker's session looks up the [Outcome] of its in-flight contributions. In a
// job with fragments, the coordinator runs [Calls] and each learner a [Pacer].
//
// The package uses no clock and no network.
package round

// Who selects which contributions make up a step.
type Who uint8

// These are the ways to select a step's contributions.
const (
	Everybody Who = iota // a step includes every active rank
	Decided              // a step includes the ranks that the coordinator's decision lists
	Each                 // each contribution is applied separately (asynchronous training)
)

// Closing describes how a job's steps commit (docs/internals/architecture.md, C3 and C11): which contributions they
// include, and whether reductions over all shards come first. With the zero value, each chunk commits as soon as every
// rank has pushed it.
type Closing struct {
	Who  Who
	Sums bool // steps need reductions over all shards; not allowed with Each
	// Fragments, if not 0, is the number of parts of the model that DiLoCo rounds update in turn.
	Fragments int
}

// Atomic reports whether all chunks close together.
func (c Closing) Atomic() bool { return c != Closing{} }

// String returns the name of the commit mode, as the manual and `tributary explain` show it.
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

// The ways to apply a commit c to a learner's parameters x.
const (
	Shift   = "shift"   // x + (1 − mix)·(c − s), with s as the servers decoded it from the update
	Blend   = "blend"   // x + (1 − mix)·(c − x)
	Replace = "replace" // c
)
