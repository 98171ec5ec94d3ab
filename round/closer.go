package round

import (
	"tributary/layout"
	"tributary/ledger"
)

// All in place of a rank stands for all that a step closes with.
const All = -1

// A Closer decides when the steps of one shard close, in one timeline, and knows how far they
// are. A step takes contributions until it closes; then they stay as they are until it is applied.
// Chunks are numbered in the shard.
//
// A new way to close is a file with a Closer and a line in [Closing.NewCloser].
type Closer interface {
	// Staged closes what has become complete with a rank's contribution to step t of a chunk.
	Staged(chunk, rank int, t uint64)
	// Retry closes all that can close: something that held steps back may have changed.
	Retry()
	// Decided acts on a decision that was just applied to the shard's ledger.
	Decided(d *ledger.Decision)
	// Applied counts a step that is part of the model now. The shard calls Continue when it has
	// released the step's contributions.
	Applied(s Step)
	Continue(s Step)

	// Due is the first step of a rank that is not applied to a chunk.
	Due(chunk, rank int) uint64
	// Closed reports whether step t of a chunk takes no more from a rank.
	Closed(chunk, rank int, t uint64) bool
	// Steps are the lowest and highest Due.
	Steps() (lo, hi uint64)
	// FirstOpen is the first step that has closed nowhere.
	FirstOpen() uint64
	// Level is the step that all ranks have reached in a chunk; ok is false if some are ahead.
	Level(chunk int) (t uint64, ok bool)
	// Version is the number of a chunk's newest parameters; Versions the lowest and highest.
	Version(chunk int) uint64
	Versions() (lo, hi uint64)

	// Counters are what a checkpoint must hold beside its step; nil if nothing.
	Counters() []float64
	// Restore goes to a checkpoint at step t, and reports whether its counters were complete.
	Restore(t uint64, counters []float64) bool
	Traits() Traits
}

// Traits are what a way to close means for contributions and parameters.
type Traits struct {
	// Atomic: all chunks close together, so credit returns when a chunk is staged.
	Atomic bool
	// Lockstep: ranks wait for each other, and step t makes version t+1, which stays readable.
	// Otherwise the only version changes in place.
	Lockstep bool
	// Named: a decision names the members of a step, whatever the rank assignment is by then.
	// What a worker computed before it last got its rank never counts.
	Named bool
}

// Step is a step that has closed in some chunks.
type Step struct {
	T      uint64
	Chunks layout.Range
	Rank   int // the only one that contributes, or All
}

// Shard is what a [Closer] sees of its shard, and does there.
type Shard interface {
	// Has reports whether a rank's contribution to step t of a chunk is staged, Whole whether it is in all chunks.
	Has(chunk int, t uint64, rank int) bool
	Whole(t uint64, rank int) bool
	// Limit is the first step that must not close.
	Limit() uint64
	// CanSave reports whether a checkpoint after step t has room, and the state of a rank, or All.
	CanSave(t uint64, rank int) bool

	// Commit has a step applied.
	Commit(s Step)
	// Report tells the coordinator that a rank's contribution to step t is whole.
	Report(rank int, t uint64)
	// Select drops all contributions to step t but those of members.
	Select(t uint64, members []ledger.Member)
	// DropFormer drops what former holders of ranks staged for open steps.
	DropFormer()
}

// Site is the shard that a [Closer] works for.
type Site struct {
	Shard
	Ledger        *ledger.State
	Chunks, Ranks int
	Depth         uint64 // steps that may be staged at once
	CutEvery      uint64 // steps between checkpoints; 0: none
}

// NewCloser returns the closer of a shard, at step 0.
func (c Closing) NewCloser(at Site) Closer {
	if c.Fragments > 0 {
		return &fragmented{newLockstep(at)}
	}
	switch c.Who {
	case Decided:
		return &decided{newLockstep(at)}
	case Each:
		return &async{Site: at, due: make([]uint64, at.Ranks), closed: nobody}
	}
	return &streaming{newLockstep(at), c.Sums}
}

func (s *Site) allChunks() layout.Range { return layout.Range{Hi: s.Chunks} }
