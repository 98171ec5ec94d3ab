package model

import "tributary/comm/wire"

// rounded caches the encoded parameters in jobs whose pull encoding is smaller than float32, so that each version of a
// chunk is encoded once for all readers. An entry lives as long as the version's own memory, because senders use it
// without copying.
type rounded struct {
	payloads [][][]byte // [version mod their number][chunk]
	of       [][]uint64 // version of each entry, plus 1; 0 if it is empty
}

// Encoded returns version v of chunk ci in encoding e, and caches the result. bad is the index of the first parameter
// that e cannot represent, or −1; it is always −1 for a cached result.
func (m *Model) Encoded(ci int, v uint64, e wire.Encoding) (payload []byte, bad int) {
	r, i := &m.rounded, v%uint64(len(m.vers.ring))
	if r.payloads != nil && (r.of[i][ci] == v+1 || m.HoldsPreview(ci, v)) {
		return r.payloads[i][ci], -1
	}
	payload = m.encode(ci, v, e)
	r.of[i][ci] = v + 1
	return payload, e.FirstNonFinite(m.Params(ci, v))
}

// encode encodes chunk ci from the memory of version v into the cache's memory. The entry counts as empty, since the
// values may be a preview.
func (m *Model) encode(ci int, v uint64, e wire.Encoding) []byte {
	r := &m.rounded
	if r.payloads == nil {
		n := len(m.vers.ring)
		r.payloads, r.of = make([][][]byte, n), make([][]uint64, n)
		for i := range n {
			r.payloads[i], r.of[i] = make([][]byte, m.cfg.Chunks.Len()), make([]uint64, m.cfg.Chunks.Len())
		}
	}
	i := v % uint64(len(r.payloads))
	r.payloads[i][ci] = e.Append(r.payloads[i][ci][:0], m.Params(ci, v), &wire.How{})
	r.of[i][ci] = 0
	return r.payloads[i][ci]
}

// forget invalidates the cache of encoded parameters. This is needed after a rollback, which reuses version numbers,
// and after an asynchronous update, which changes the only version in place.
func (r *rounded) forget() {
	for i := range r.of {
		clear(r.of[i])
	}
}
