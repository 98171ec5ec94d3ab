package model

import "tributary/comm/wire"

// rounded are copies of the parameters as workers get them, in jobs that hand them out
// in less than float32. Each version of a chunk is encoded once, for all its readers. A copy
// lives as long as the version's own memory, because its sender may only borrow it.
type rounded struct {
	tails [][][]byte // [version mod their number][chunk]
	of    [][]uint64 // the version of each, and 1; 0: none
}

// Encoded returns version v of a chunk in fewer bits, and the first of its parameters that
// those cannot carry: −1 if there is none.
func (m *Model) Encoded(ci int, v uint64, e wire.Encoding) (tail []byte, bad int) {
	r := &m.rounded
	if r.tails == nil {
		n := len(m.vers.ring)
		r.tails, r.of = make([][][]byte, n), make([][]uint64, n)
		for i := range n {
			r.tails[i], r.of[i] = make([][]byte, m.cfg.Chunks.Len()), make([]uint64, m.cfg.Chunks.Len())
		}
	}
	i := v % uint64(len(r.tails))
	if r.of[i][ci] == v+1 {
		return r.tails[i][ci], -1
	}
	x := m.Params(ci, v)
	r.tails[i][ci], r.of[i][ci] = e.Append(r.tails[i][ci][:0], x, &wire.How{}), v+1
	return r.tails[i][ci], e.FirstNonFinite(x)
}

// forget makes Encoded encode anew: after a rollback a version is another one, and the
// only version of an asynchronous job changes in place.
func (r *rounded) forget() {
	for i := range r.of {
		clear(r.of[i])
	}
}
