package model

import (
	"slices"

	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
)

// Update runs the last (for most rules the only) pass of the rule over chunks lo
// to hi−1, from version t to t+1. It returns the first parameter that became non-finite; −1
// if none did.
func (m *Model) Update(in Staged, sc *Step, lo, hi int) int {
	m.nonFinite = -1
	if sc.Agg.Idle {
		m.stay(lo, hi, sc.T)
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
		m.carry(in, ci, sc)
		m.shadowBuffers(ci, sc.T+1)
		m.eachSpan(in, ci, sc, true, func(_ int, b layout.Block, sp *optim.Span[float32]) {
			if sc.unused(b.Tensor) {
				optim.Skip(m.cfg.Rule, &sc.K, sp)
				return
			}
			if m.cfg.Sums {
				sp.Scratch = m.spanScratch(sp.At+sp.Tensor.Info.Offset, len(sp.W))
			}
			m.cfg.Rule.Apply(last, &sc.K, sp)
			m.checkSpan(sp)
		})
	}
	if m.cfg.Sums {
		for i := range m.tens {
			m.tens[i].Slots, m.tens[i].Next = m.tens[i].Next, m.tens[i].Slots
		}
	}
	copy(m.agg.state, sc.Agg.Next)
	return m.nonFinite
}

// checkSpan remembers the first parameter that an update made non-finite, while
// the span is still in the cache.
func (m *Model) checkSpan(sp *optim.Span[float32]) {
	if m.nonFinite >= 0 {
		return
	}
	if i := wire.FirstNonFinite(sp.Out); i >= 0 {
		m.nonFinite = sp.Tensor.Info.Offset + sp.At + i
	}
}

// eachSpan combines the contributions to the trained parameters of a chunk span by
// span and calls f; final says that it is for the last time in the step.
func (m *Model) eachSpan(in Staged, ci int, sc *Step, final bool, f func(bi int, b layout.Block, sp *optim.Span[float32])) {
	w, t := &m.work, sc.T
	w.blocks = m.lay.Blocks(w.blocks[:0], m.first+ci)
	src, dst := m.vers.of(t-uint64(m.PhaseOf(t))), m.vers.write(m.timeline, t+1)
	var named parts
	if m.spec.Runs {
		named = in.Parts(ci, sc.Agg.Rows)
	}
	var sp optim.Span[float32]
	for bi, b := range w.blocks {
		ts := &m.tens[b.Tensor]
		if ts.Info.Buffer {
			continue // see carry
		}
		if named != nil { // what nobody names stays as it is
			copy(dst[b.Lo-m.lo:b.Hi-m.lo], src[b.Lo-m.lo:b.Hi-m.lo])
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
					m.combine(sp.G[role], in, ci, ro, lo, hi, sc, final)
				}
			}
			sp.Tensor, sp.At, sp.Block, sp.FirstRow = ts, lo-ts.Info.Offset, b, optim.FirstRow(ts.Info, b)
			sp.W, sp.Out = src[lo-m.lo:hi-m.lo], dst[lo-m.lo:hi-m.lo]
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

// parts are what [Staged.Parts] returns.
type parts []layout.Range

// next is the first stretch from lo on, cut to at most a span: empty and behind
// end if there is none before it.
func (p parts) next(lo, end int) (int, int) {
	i, _ := slices.BinarySearchFunc(p, lo, func(r layout.Range, lo int) int { return r.Hi - lo - 1 })
	if i == len(p) {
		return end, end
	}
	r := p[i]
	lo = max(lo, r.Lo)
	return lo, min(lo+optim.SpanLen, r.Hi, end)
}
