package wire

import "sync/atomic"

// Processes on one host read tensors where they lie. A version of the parameters may be
// written over as soon as every rank has pushed on the next one (C3), and a worker that stood still
// meanwhile does not know that its ranks are with others. So beside the memory of a
// version is a tag that says which one it has, and its owner changes that first.

// VersionTag is the tag of version v of a timeline. It is never 0, that of memory in which
// nothing is to be read.
func VersionTag(timeline, v uint64) uint64 { return timeline<<44 ^ (v + 1) }

// Holds reports whether memory held what want says for as long as the caller has read it.
func Holds(tag *atomic.Uint64, want uint64) bool {
	// Some processors would look at the tag before they have read all else; none does
	// across this.
	var fence atomic.Uint64
	fence.Add(1)
	return tag.Load() == want
}
