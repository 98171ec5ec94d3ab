package model

import (
	"tributary/internal/core/aggregate"
	"tributary/optim"
)

// Preaggregate combines the ranks' contributions to chunk ci and stores the result. A step does so for all chunks
// or for none. All passes of step sc.T then read the stored result, so the contributions can be released. The
// spans are the same as in a pass, so the result is too.
func (m *Model) Preaggregate(in Staged, sc *Step, ci int) {
	sc.preaggregated = true
	if m.aggregates == nil {
		for range m.List {
			m.aggregates = append(m.aggregates, m.cfg.AllocState(m.n))
		}
	}
	r := m.chunk(ci)
	for ro := range m.List {
		if m.Wants(sc.T, ro) {
			m.aggregateChunk(m.aggregates[ro][r.Lo-m.lo:r.Hi-m.lo], in, sc, ci, ro)
		}
	}
}

// aggregateChunk writes the aggregate of chunk ci in role index ro to out. Buffers that the step leaves alone get zeros.
func (m *Model) aggregateChunk(out []float32, in Staged, sc *Step, ci, ro int) {
	values, hasValues := aggregate.HasValues(m.List)
	first := m.chunk(ci).Lo
	m.work.blocks = m.lay.Blocks(m.work.blocks[:0], m.first+ci)
	for _, b := range m.work.blocks {
		switch tensor := &m.lay.Tensors[b.Tensor]; {
		case !tensor.Buffer:
			for lo := b.Lo; lo < b.Hi; lo += optim.SpanLen {
				hi := min(lo+optim.SpanLen, b.Hi)
				m.combine(out[lo-first:hi-first], in, ci, ro, lo, hi, sc, false)
			}
		case hasValues && m.List[ro] == values && !tensor.Merge.Fixed() && !sc.Agg.Idle:
			copy(out[b.Lo-first:], m.merge(in, tensor.Merge, ci, ro, b.Range, sc))
		default:
			clear(out[b.Lo-first : b.Hi-first])
		}
	}
}
