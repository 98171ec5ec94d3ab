package round

import (
	"tributary/internal/core/ledger"
	"tributary/layout"
)

// All is a rank argument that means every rank that contributes to a step.
const All = -1

// A Closer decides when the steps of one shard close (commit), and tracks their progress within one timeline. A step
// accepts contributions until it closes; they are then frozen until the step is applied. Chunk indexes are relative to
// the shard.
//
// To add a policy, implement Closer in a new file and select it in [Closing.NewCloser].
type Closer interface {
	// Staged is called when rank's contribution to step t of a chunk has arrived. It closes the steps that are now
	// complete.
	Staged(chunk, rank int, t uint64)
	// Retry closes every step that can close. The shard calls it when a condition that blocked steps may have changed.
	Retry()
	// Decided handles a decision that was just applied to the shard's ledger.
	Decided(d *ledger.Decision)
	// Applied records that a step has been applied to the model. The shard then releases the step's contributions and
	// calls Continue, which may close further steps.
	Applied(s Step)
	Continue(s Step)

	// Due returns the first step of rank that has not been applied to a chunk.
	Due(chunk, rank int) uint64
	// Closed reports whether step t of a chunk no longer accepts a contribution from rank.
	Closed(chunk, rank int, t uint64) bool
	// Steps returns the lowest and highest value of Due over all chunks and ranks.
	Steps() (lo, hi uint64)
	// FirstOpen returns the first step that has not closed in any chunk.
	FirstOpen() uint64
	// Level returns the step that all ranks have reached in a chunk; ok is false if some ranks are ahead.
	Level(chunk int) (t uint64, ok bool)
	// Version returns the latest parameter version of a chunk. Versions returns the lowest and highest over all chunks.
	Version(chunk int) uint64
	Versions() (lo, hi uint64)

	// Counters returns the closer's state that a checkpoint must store besides its step, or nil if there is none.
	Counters() []float64
	// Restore resets the closer to a checkpoint at step t, and reports whether the checkpoint's counters were complete.
	Restore(t uint64, counters []float64) bool
	Traits() Traits
}

// Traits describes how a [Closer] treats contributions and parameter versions.
type Traits struct {
	// Atomic means that all chunks close together. Pushes are then acknowledged as soon as they are staged.
	Atomic bool
	// Lockstep means that ranks wait for each other, and that step t produces version t+1, which stays readable.
	// Otherwise there is a single version, which is updated in place.
	Lockstep bool
	// Named means that a decision lists the contributors of each step, regardless of the current rank assignment. A
	// contribution computed before its worker last received the rank never counts.
	Named bool
}

// Step identifies a step that has closed in a range of chunks.
type Step struct {
	T      uint64
	Chunks layout.Range
	Rank   int // the only contributing rank, or All
}

// Shard is the interface through which a [Closer] inspects and controls its shard.
type Shard interface {
	// Has reports whether rank's contribution to step t of a chunk is staged. Whole reports whether it is staged in all
	// chunks.
	Has(chunk int, t uint64, rank int) bool
	Whole(t uint64, rank int) bool
	// Limit returns the first step that must not close.
	Limit() uint64
	// CanSave reports whether a checkpoint after step t would be possible: there is memory for it, and the opaque state
	// of rank (or of All ranks) has arrived.
	CanSave(t uint64, rank int) bool

	// Commit makes the shard apply a closed step.
	Commit(s Step)
	// Report notifies the coordinator that the shard has all chunks of rank's contribution to step t.
	Report(rank int, t uint64)
	// Select keeps the contributions of members to step t and drops all others.
	Select(t uint64, members []ledger.Member)
	// DropFormer drops the contributions to open steps from workers that no longer serve their rank.
	DropFormer()
}

// Site is the environment of a [Closer]: the shard, the ledger and the dimensions that it works with.
type Site struct {
	Shard
	Ledger        *ledger.State
	Chunks, Ranks int
	Depth         uint64 // steps that may be staged at once
	CutEvery      uint64 // steps between checkpoints; 0: none
}

// NewCloser returns the [Closer] that implements c for a shard, starting at step 0.
func (c Closing) NewCloser(at Site) Closer {
	if c.Fragments > 0 {
		return &fragmented{newLockstep(at)}
	}
	switch c.Who {
	case Decided:
		return &decided{newLockstep(at)}
	case Each:
		return &async{Site: at, due: make([]uint64, at.Ranks), closed: noRank}
	}
	return &streaming{newLockstep(at), c.Sums, make([]int, at.Chunks)}
}

func (s *Site) allChunks() layout.Range { return layout.Range{Hi: s.Chunks} }
