// Package snapshot defines the sections of a checkpoint, in a form that does not depend on the number of shards.
package snapshot

import "tributary/layout"

// Ahead is the name of the section that marks a chunk which is ahead of its checkpoint. It holds the number of versions
// by which the chunk is ahead, followed by the model-wide optimizer state at the chunk's version.
const Ahead = "ahead"

// Applied is the name of the section in which a shard of an asynchronous job saves its number of updates, followed by
// each rank's number of steps.
const Applied = "applied"

// Missed is the name of the section that says how many updates some tensors of a chunk have missed, in pairs of a
// tensor's index and that number. In a job's initial checkpoint it has an empty range, and applies to all chunks.
const Missed = "missed"

// Section is a named piece of a checkpoint. Parameters and element-wise optimizer state are keyed by their global
// parameter range, never by shard, so that a checkpoint can be restored onto any number of shards. Exactly one of F32,
// F64 and Raw is set.
type Section struct {
	// Name is "params", "slot/<slot>", "tensor/<tensor>/<slot>",
	// "model/<slot>", "rank/<rank>", "applied", a [ConstantName] or the name of a [StatePiece].
	Name string
	layout.Range
	F32 []float32
	F64 []float64
	Raw []byte
}
