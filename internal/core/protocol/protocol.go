// Package protocol defines what the workers, shards and coordinator of a job must agree on: the job's shared settings,
// and the payloads of pushes and pulls. Package wire defines the messages themselves.
package protocol

import (
	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
	"tributary/internal/core/table"
	"tributary/layout"
	"tributary/optim"
)

// Terms holds the read-only settings that a job's workers, shards and coordinator share.
//
// A step, here and in the protocol, is one phase of the update rule. For a rule with two phases, such as SAM, update 1
// consists of steps 0 and 1, update 2 of steps 2 and 3, and so on. Steps, CutEvery and EvalEvery count such steps and
// are multiples of the number of phases. In a job with fragments, each fragment is a phase.
type Terms struct {
	Job         string
	Submission  uint64 // ID of the job's submission; 0: the job was not submitted
	Federated   bool   // selects the numerics version that applies
	Layout      *layout.Layout
	Shards      int
	Ranks       int
	Bundle      int     // if above 1, the mean is first taken within each bundle of this many consecutive ranks
	BundleParts int     // if above 1, a bundle's mean is the mean of the means of this many equal parts
	Clients     int     // number of federated clients that rounds draw from; 0 if the job has no rounds
	Tickets     int     // admission limit: ranks that push at a time; 0: all, and contributions stay staged until their step commits
	MaxExamples float64 // limit on the examples of one contribution; 0 means none
	Closing     round.Closing
	Staleness   int    // versions a contribution may lag behind; 0: synchronous, −1: asynchronous
	Lag         uint64 // steps by which a contribution may be late and still count in a later step
	Phases      uint64 // steps per update; 0 means 1
	Stride      uint64 // rounds that one step of a decentralized job covers; 0 in other jobs
	Steps       uint64 // total number of steps; per rank in an asynchronous job
	CutEvery    uint64 // steps between checkpoints; 0: only at the end
	EvalEvery   uint64 // steps between retained copies of the evaluation parameters; 0: only the latest is readable
	Checkpoints int    // number of recorded checkpoints that stay on disk; 0 means all
	First       bool   // the initial parameters come from a checkpoint at step 0, not from the seed
	Seed        uint64
	Push        wire.Encoding // encoding of contributions
	Pull        wire.Encoding // encoding of the parameters that workers compute on
	Dense       bool          // contributions cover all parameters, even if the rule supports sparse gradients
	RankState   bool          // contributions and checkpoints include an opaque state for every rank
	Window      int           // limit on the chunks of one rank and step in flight to one shard; 0 means none
	// Broadcast makes shards send new parameters to all workers without a pull. Large models are pulled instead, chunk
	// by chunk with flow control (C14).
	Broadcast bool
	// PreviewNorm is the bound on the gradient's norm in a job whose shards may send previews, and 0 in other jobs.
	PreviewNorm float64
	// NullBad replaces a non-finite contribution with an explicit null one, which has weight zero on every shard. If it
	// is false, such a contribution is an error.
	NullBad bool
	DiLoCo  DiLoCo

	// ThirdCopy is true if each part of a recorded checkpoint gets a third copy, for which nothing waits.
	ThirdCopy bool

	// Anew is true if every new rank assignment starts the open step again for all ranks, as large nodes need (C19).
	Anew bool

	States StateBudget // zero unless RankState is set
	// PieceLen, if not 0, replaces both the length of a piece and the length above which a value travels in pieces. Only
	// simulations set it.
	PieceLen int

	Registration Registration  // zero unless the job has registered clients
	Publish      bool          // shards log their updates as deltas for followers
	Steered      bool          // a steering process answers before and after each round
	Privacy      *privacy.Plan // nil unless the job is private
	SecureSum    *SecureSum    // nil unless sites mask their updates

	tables          *[]table.Table // A pointer keeps the terms comparable.
	EmbeddingMemory int64          // limit on the bytes of the rows of all tables together; 0 in a job without tables
	RowLimit        RowLimit

	Native Native // zero unless the job has the encoding native
}

// BundleOf returns the ranks of the bundle that rank belongs to.
func (t *Terms) BundleOf(rank int) layout.Range {
	size := max(1, t.Bundle)
	first := rank - rank%size
	return layout.Range{Lo: first, Hi: first + size}
}

// PartOf returns the ranks of the part of a bundle that rank belongs to. Without parts, that is the whole bundle.
func (t *Terms) PartOf(rank int) layout.Range {
	size := max(1, t.Bundle) / max(1, t.BundleParts)
	first := rank - rank%size
	return layout.Range{Lo: first, Hi: first + size}
}

// RankEncoding returns the encoding in which a single rank is pushed. A job with bundles compresses only their means, so
// that a shard which takes a mean starts from the same values as a worker.
func (t *Terms) RankEncoding() wire.Encoding {
	if t.Bundle > 1 {
		return wire.F32
	}
	return t.Push
}

// MeanEncoding returns the encoding in which the mean of a bundle is pushed, except for narrow chunks; see
// [Terms.MeanEncodingOf].
func (t *Terms) MeanEncoding() wire.Encoding {
	if t.Push == wire.BF16 {
		return wire.BundleMeanBF16
	}
	return wire.BundleMean
}

// Tables returns the job's embedding tables in the order of their names. Every chunk owns a bucket of each.
func (t *Terms) Tables() []table.Table {
	if t.tables == nil {
		return nil
	}
	return *t.tables
}

// SetTables sets the job's embedding tables and the limit on their memory.
func (t *Terms) SetTables(tables []table.Table, memory int64) {
	if t.tables, t.EmbeddingMemory = nil, memory; len(tables) > 0 {
		t.tables = &tables
	}
}

// BucketMemory returns the limit on the bytes of the rows that one chunk owns, in all tables together. Every chunk has
// an equal share of the job's limit, so the step at which a job is full does not depend on its shards.
func (t *Terms) BucketMemory() int64 { return t.EmbeddingMemory / int64(t.Layout.Chunks()) }

// Update holds the optimizer, the aggregation rule and the learning rate schedule of a job.
type Update struct {
	Rule   optim.Rule[float32]
	Agg    aggregate.Rule[float32]
	LR     func(t uint64) float64 // schedule: learning rate of update t, from 1
	Before uint64                 // updates already reflected in the job's initial optimizer state
	// CountsByTensor makes each tensor count only the updates in which it had a gradient; see [optim.Step.Missed].
	CountsByTensor bool
}

// EachBlock calls f, in ascending order, for each block in the given chunks that belongs to a trainable tensor.
func EachBlock(l *layout.Layout, chunks layout.Range, f func(layout.Block, *layout.Tensor)) {
	var blocks []layout.Block
	for c := chunks.Lo; c < chunks.Hi; c++ {
		blocks = l.Blocks(blocks[:0], c)
		for _, b := range blocks {
			if t := &l.Tensors[b.Tensor]; !t.Buffer {
				f(b, t)
			}
		}
	}
}
