package model

import (
	"bytes"
	"slices"

	"tributary/comm/wire"
	"tributary/optim"
)

// previews records which chunks of the next version's memory hold a preview.
type previews struct {
	version uint64
	// held says by chunk whether that memory still holds the preview. The update clears it if its result differs.
	held    []bool
	scalars Step        // the scalars of the step if it is not clipped
	slots   [][]float32 // copies of one span's optimizer state
	result  []float32   // one chunk, as the real update computes it
}

// Preview computes what step sc.T makes of the preaggregated chunk ci if the gradient is not clipped, and returns it in
// encoding e, or nil if it is not finite. unused replaces the step's [Directives.Unused], which is not final yet. The
// rule must have two passes, of which the first sums only the norm for clipping.
//
// The parameters of version sc.T and the optimizer state stay unchanged. The result takes the memory of version sc.T+1,
// so the model no longer has the version that was there.
func (m *Model) Preview(in Staged, sc *Step, ci int, unused []byte, e wire.Encoding) []byte {
	p, v := &m.previews, sc.T+1
	if p.version != v {
		m.beginPreviews(sc)
	}
	p.scalars.SetUnused(unused)
	m.nonFinite = -1
	x := m.next(ci, sc.T)
	m.updateChunk(x, in, &p.scalars, ci, p.copySlots)
	if m.nonFinite >= 0 || e != wire.F32 && e.FirstNonFinite(x) >= 0 {
		return nil
	}
	p.held[ci] = true
	if e == wire.F32 {
		return wire.Bytes32(x)
	}
	return m.encode(ci, v, e)
}

// beginPreviews prepares the scalars of step sc.T for a norm of zero.
func (m *Model) beginPreviews(sc *Step) {
	p := &m.previews
	p.version = sc.T + 1
	p.held = make([]bool, m.cfg.Chunks.Len())
	m.vers.evictFor(p.version)
	m.BeginSums(sc.T)

	k := sc.K
	k.Coef, k.Groups, k.Next = nil, nil, slices.Clone(k.Next) // The rule writes these.
	k.Reduced = [][][]float64{{{0}}, nil}
	p.scalars = Step{T: sc.T, Agg: sc.Agg, K: k, preaggregated: true, clamps: sc.clamps}
	m.prepare(1, &p.scalars)
}

// copySlots replaces the optimizer state of a span with copies.
func (p *previews) copySlots(sp *optim.Span[float32]) {
	for len(p.slots) < len(sp.Slots) {
		p.slots = append(p.slots, make([]float32, optim.SpanLen))
	}
	for i, x := range sp.Slots {
		if x != nil {
			sp.Slots[i] = append(p.slots[i][:0], x...)
		}
	}
}

// HoldsPreview reports whether version v of chunk ci has the bits of its preview. After the update that made v, this
// means that the preview was right.
func (m *Model) HoldsPreview(ci int, v uint64) bool {
	return m.previews.version == v && m.previews.held != nil && m.previews.held[ci]
}

// updatePreviewed updates chunk ci, and compares the result with its preview. It leaves the memory of a right preview
// untouched, because connections may still be sending from it.
func (m *Model) updatePreviewed(in Staged, sc *Step, ci int) {
	p, preview := &m.previews, m.next(ci, sc.T)
	p.result = slices.Grow(p.result[:0], len(preview))[:len(preview)]
	m.updateChunk(p.result, in, sc, ci, nil)
	p.held[ci] = bytes.Equal(wire.Bytes32(p.result), wire.Bytes32(preview))
	if !p.held[ci] {
		copy(preview, p.result)
	}
}
