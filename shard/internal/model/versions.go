package model

import (
	"sync/atomic"

	"tributary/comm/wire"
	"tributary/layout"
)

// Memory is the storage for one version of a shard's parameters. If other processes map it, Tag identifies the version
// that it currently holds; otherwise Tag may be nil.
type Memory struct {
	Data []float32
	Tag  *atomic.Uint64
	// Populate, if set, has the system allocate all pages of Data, which is faster than a fault for each.
	Populate func()
}

// versions is a ring of the latest complete versions of a shard's parameters. An update writes version v+1 into
// separate memory, so that version v stays readable.
type versions struct {
	lo    int      // first global parameter
	ring  []Memory // ring[v%len(ring)] holds version v
	floor uint64   // versions below were not restored, or have made room for previews
}

func newVersions(lo, n, count int, alloc func(n int) Memory) versions {
	x := versions{lo: lo}
	for range count {
		x.ring = append(x.ring, alloc(n))
	}
	return x
}

// of returns all of the shard's parameters at version v.
func (x *versions) of(v uint64) []float32 { return x.ring[v%uint64(len(x.ring))].Data }

// part returns the global parameter range r at version v.
func (x *versions) part(v uint64, r layout.Range) []float32 { return x.of(v)[r.Lo-x.lo : r.Hi-x.lo] }

// has reports whether version v is still in the ring, given that newest is the latest version.
func (x *versions) has(v, newest uint64) bool {
	return v <= newest && v+uint64(len(x.ring)) > newest && v >= x.floor
}

// write returns the memory into which the caller will write version v of a timeline. It first updates the memory's tag,
// so that workers still reading an older version there can detect the overwrite.
func (x *versions) write(timeline, v uint64) []float32 {
	x.claim(timeline, v)
	return x.of(v)
}

// evictFor gives up the version whose memory version v takes, before v exists.
func (x *versions) evictFor(v uint64) {
	if n := uint64(len(x.ring)); v >= n {
		x.floor = max(x.floor, v-n+1)
	}
}

func (x *versions) claim(timeline, v uint64) {
	m, tag := &x.ring[v%uint64(len(x.ring))], wire.VersionTag(timeline, v)
	if m.Tag != nil && m.Tag.Load() != tag {
		m.Tag.Swap(tag) // unlike Store, Swap is ordered before later writes on all processors
	}
}

// clear marks every buffer in the ring as holding no version.
func (x *versions) clear() {
	x.floor = 0
	for _, m := range x.ring {
		if m.Tag != nil {
			m.Tag.Swap(0)
		}
	}
}
