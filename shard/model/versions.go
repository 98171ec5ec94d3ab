package model

import (
	"sync/atomic"

	"tributary/comm/wire"
	"tributary/layout"
)

// Memory is room for one version of the parameters. Where others read it there, Tag says
// to them which one it holds; it may be nil.
type Memory struct {
	Data []float32
	Tag  *atomic.Uint64
}

// versions are the newest versions of a shard's parameters, each whole. Only
// updates write them: version v+1 from version v, so that v stays readable.
type versions struct {
	lo    int      // first global parameter
	ring  []Memory // ring[v%len(ring)] holds version v
	floor uint64   // versions below were not restored
}

func newVersions(lo, n, count int, alloc func(n int) Memory) versions {
	x := versions{lo: lo}
	for range count {
		x.ring = append(x.ring, alloc(n))
	}
	return x
}

// of is all of version v.
func (x *versions) of(v uint64) []float32 { return x.ring[v%uint64(len(x.ring))].Data }

// part is version v of global parameters r.
func (x *versions) part(v uint64, r layout.Range) []float32 { return x.of(v)[r.Lo-x.lo : r.Hi-x.lo] }

// has reports whether version v can be read while the newest is another.
func (x *versions) has(v, newest uint64) bool {
	return v <= newest && v+uint64(len(x.ring)) > newest && v >= x.floor
}

// rename makes what was version 0 version v.
func (x *versions) rename(v uint64) {
	i := v % uint64(len(x.ring))
	x.ring[0], x.ring[i] = x.ring[i], x.ring[0]
}

// write is [versions.of] for a caller that is going to write version v of a timeline there. Workers
// that read an older one in that memory see by its tag that it is gone.
func (x *versions) write(timeline, v uint64) []float32 {
	x.claim(timeline, v)
	return x.of(v)
}

func (x *versions) claim(timeline, v uint64) {
	m, tag := &x.ring[v%uint64(len(x.ring))], wire.VersionTag(timeline, v)
	if m.Tag != nil && m.Tag.Load() != tag {
		m.Tag.Swap(tag) // unlike Store it comes before what is written next, on all processors
	}
}

// clear says that no memory has a version any more.
func (x *versions) clear() {
	x.floor = 0
	for _, m := range x.ring {
		if m.Tag != nil {
			m.Tag.Swap(0)
		}
	}
}
