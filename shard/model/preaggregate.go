package model

import (
	"tributary/aggregate"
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
	values, hasValues := aggregate.HasValues(m.List)
	m.work.blocks = m.lay.Blocks(m.work.blocks[:0], m.first+ci)
	for _, b := range m.work.blocks {
		tensor := &m.lay.Tensors[b.Tensor]
		for ro, role := range m.List {
			switch out := m.aggregates[ro]; {
			case !m.Wants(sc.T, ro):
			case !tensor.Buffer:
				for lo := b.Lo; lo < b.Hi; lo += optim.SpanLen {
					hi := min(lo+optim.SpanLen, b.Hi)
					m.combine(out[lo-m.lo:hi-m.lo], in, ci, ro, lo, hi, sc, false)
				}
			case hasValues && role == values && !tensor.Merge.Fixed() && !sc.Agg.Idle:
				copy(out[b.Lo-m.lo:], m.merge(in, tensor.Merge, ci, ro, b.Range, sc))
			}
		}
	}
}
