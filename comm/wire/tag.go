package wire

import "sync/atomic"

// Processes on one host read tensors in shared memory. A version of the parameters may be overwritten as soon as every
// rank has pushed on the next one (C3), and a paused worker does not know that it has lost its ranks. So the memory has
// a tag that identifies its version, and the owner changes the tag before it overwrites the data.

// VersionTag returns the tag that marks shared memory as holding version v of a timeline. It is never 0, which marks
// invalid memory.
func VersionTag(timeline, v uint64) uint64 { return timeline<<44 ^ (v + 1) }

// Holds reports whether tag still equals want, which means that the shared memory was not overwritten while the caller
// read it.
func Holds(tag *atomic.Uint64, want uint64) bool {
	// This memory fence stops the processor from loading the tag before the caller's earlier reads complete.
	var fence atomic.Uint64
	fence.Add(1)
	return tag.Load() == want
}
