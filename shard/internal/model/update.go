package model

import (
	"slices"

	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
)

// Update runs the last (for most rules the only) pass of the update rule over chunks lo to hi−1, producing version
// sc.T+1. It returns the index of the first parameter that became non-finite, or −1.
func (m *Model) Update(in Staged, sc *Step, lo, hi int) int {
	m.nonFinite = -1
	if sc.Agg.Idle {
		m.stay(lo, hi, sc.T)
		for ci := lo; ci < hi; ci++ {
			m.countMissed(sc, ci)
		}
		return m.nonFinite
	}
	last := len(m.passes(sc.T)) - 1
	if m.cfg.Sums {
		for i := range m.tens {
			for j, x := range m.tens[i].Slots {
				copy(m.tens[i].Next[j], x)
			}
		}
		m.prepareTensors(last, sc)
	}
	for ci := lo; ci < hi; ci++ {
		if m.rests(ci, sc.T) {
			continue
		}
		if m.HoldsPreview(ci, sc.T+1) {
			m.updatePreviewed(in, sc, ci)
		} else {
			m.updateChunk(m.next(ci, sc.T), in, sc, ci, nil)
		}
		m.shadowBuffers(ci, sc.T+1)
		m.countMissed(sc, ci)
	}
	if m.cfg.Sums {
		for i := range m.tens {
			m.tens[i].Slots, m.tens[i].Next = m.tens[i].Next, m.tens[i].Slots
		}
	}
	copy(m.agg.state, sc.Agg.Next)
	return m.nonFinite
}

// next returns the memory into which step t writes chunk ci.
func (m *Model) next(ci int, t uint64) []float32 {
	r := m.chunk(ci)
	return m.vers.write(m.timeline, t+1)[r.Lo-m.lo : r.Hi-m.lo]
}

// updateChunk runs the rule's last pass over chunk ci, and writes the chunk's new values to dst. If adjust is not nil,
// it gets each span before the rule does.
func (m *Model) updateChunk(dst []float32, in Staged, sc *Step, ci int, adjust func(*optim.Span[float32])) {
	last := len(m.passes(sc.T)) - 1
	m.carry(dst, in, ci, sc)
	m.counts.beginPass()
	m.eachSpan(dst, in, ci, sc, true, func(_ int, b layout.Block, sp *optim.Span[float32]) {
		if adjust != nil {
			adjust(sp)
		}
		if sc.unused(b.Tensor) {
			optim.Skip(m.cfg.Rule, &sc.K, sp)
			return
		}
		if m.cfg.Sums {
			sp.Scratch = m.spanScratch(sp.At+sp.Tensor.Info.Offset, len(sp.W))
		}
		m.cfg.Rule.Apply(last, m.scalarsOf(sc, last, b.Lo), sp)
		m.checkSpan(sp)
	})
}

// checkSpan records the first parameter that the update made non-finite. It runs while the span is still in the CPU
// cache.
func (m *Model) checkSpan(sp *optim.Span[float32]) {
	if m.nonFinite >= 0 {
		return
	}
	if i := wire.FirstNonFinite(sp.Out); i >= 0 {
		m.nonFinite = sp.Tensor.Info.Offset + sp.At + i
	}
}

// eachSpan aggregates the contributions to the trainable parameters of chunk ci one span at a time, and calls f for
// each span. final marks the step's last pass, which may update the aggregation state. dst is the memory
// for the chunk's new values.
func (m *Model) eachSpan(dst []float32, in Staged, ci int, sc *Step, final bool, f func(bi int, b layout.Block, sp *optim.Span[float32])) {
	w, t := &m.work, sc.T
	w.blocks = m.lay.Blocks(w.blocks[:0], m.first+ci)
	src, first := m.Params(ci, t-uint64(m.PhaseOf(t))), m.chunk(ci).Lo
	var named parts
	if m.spec.Runs && !m.agg.spec.Private { // Noise covers all parameters.
		named = in.Parts(ci, sc.Agg.Rows)
	}
	var sp optim.Span[float32]
	for bi, b := range w.blocks {
		ts := &m.tens[b.Tensor]
		if ts.Info.Buffer {
			continue // see carry
		}
		if named != nil { // parameters that no sparse contribution covers stay unchanged
			copy(dst[b.Lo-first:b.Hi-first], m.clamped(sc, b.Tensor, src[b.Lo-first:b.Hi-first]))
		}
		for lo := b.Lo; lo < b.Hi; {
			hi := min(lo+optim.SpanLen, b.Hi)
			if named != nil {
				if lo, hi = named.next(lo, b.Hi); lo >= b.Hi {
					break
				}
			}
			for ro, role := range m.List {
				if sp.G[role] = nil; m.Wants(t, ro) {
					sp.G[role] = w.g[role][:hi-lo]
					if sc.preaggregated {
						copy(sp.G[role], m.aggregates[ro][lo-m.lo:]) // rules may overwrite their gradient
					} else {
						m.combine(sp.G[role], in, ci, ro, lo, hi, sc, final)
					}
				}
			}
			sp.Tensor, sp.At, sp.Block, sp.FirstRow = ts, lo-ts.Info.Offset, b, optim.FirstRow(ts.Info, b)
			sp.W, sp.Out = m.clamped(sc, b.Tensor, src[lo-first:hi-first]), dst[lo-first:hi-first]
			w.slots = w.slots[:0]
			for i := range m.slots {
				w.slots = append(w.slots, m.span(i, b.Tensor, lo, hi))
			}
			sp.Slots = w.slots
			f(bi, b, &sp)
			lo = hi
		}
	}
}

// parts holds the parameter ranges that sparse contributions cover, as [Staged.Parts] returns them.
type parts []layout.Range

// next returns the first covered range between lo and end, truncated to the length of a span. If there is none, the
// returned start is at least end.
func (p parts) next(lo, end int) (int, int) {
	i, _ := slices.BinarySearchFunc(p, lo, func(r layout.Range, lo int) int { return r.Hi - lo - 1 })
	if i == len(p) {
		return end, end
	}
	r := p[i]
	lo = max(lo, r.Lo)
	return lo, min(lo+optim.SpanLen, r.Hi, end)
}
