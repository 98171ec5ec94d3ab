package model

import (
	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/layout"
	"tributary/optim"
)

// stay copies the parameters of chunks lo to hi−1 unchanged into version t+1, for a step t without contributions.
func (m *Model) stay(lo, hi int, t uint64) {
	src, dst := m.vers.of(t-uint64(m.PhaseOf(t))), m.vers.write(m.timeline, t+1)
	for ci := lo; ci < hi; ci++ {
		r := m.chunk(ci)
		copy(dst[r.Lo-m.lo:r.Hi-m.lo], src[r.Lo-m.lo:r.Hi-m.lo])
	}
}

// carry computes the buffers of chunk ci, such as the running means of batch normalization, for the version after step
// sc.T. Ranks push buffer values instead of gradients, and [aggregate.Merge] combines them; the update rule never sees
// them. A buffer stays unchanged if the step carries no values, if the contributions are row-sparse, or if the change
// is too small for bfloat16 pushes to represent. dst is the memory for the chunk's new values.
func (m *Model) carry(dst []float32, in Staged, ci int, sc *Step) {
	ro := -1
	if r, ok := aggregate.HasValues(m.List); ok {
		ro = m.Index(r)
	}
	stay := ro < 0 || !m.Wants(sc.T, ro)
	w := &m.work
	w.blocks = m.lay.Blocks(w.blocks[:0], m.first+ci)
	for _, b := range w.blocks {
		tensor := &m.lay.Tensors[b.Tensor]
		if !tensor.Buffer {
			continue
		}
		now, next := m.vers.part(sc.T-uint64(m.PhaseOf(sc.T)), b.Range), dst[b.Lo-m.chunk(ci).Lo:][:b.Len()]
		copy(next, now)
		if stay || tensor.Merge.Fixed() || m.spec.Runs && in.Parts(ci, sc.Agg.Rows) != nil {
			continue
		}
		for i, mean := range m.merged(in, tensor.Merge, ci, ro, b.Range, sc) {
			if m.cfg.Push != wire.BF16 || !sameHalf(mean, now[i]) {
				next[i] = mean
			}
		}
	}
}

// shadowBuffers copies the buffers of chunk ci into the rule's shadow (its lagging copy of the parameters), if the
// shadow is updated at version v.
func (m *Model) shadowBuffers(ci int, v uint64) {
	if !m.spec.Shadow.Moves(v) {
		return
	}
	m.work.blocks = m.lay.Blocks(m.work.blocks[:0], m.first+ci)
	for _, b := range m.work.blocks {
		if m.lay.Tensors[b.Tensor].Buffer {
			copy(m.span(m.spec.Shadow.Slot, b.Tensor, b.Lo, b.Hi), m.vers.part(v, b.Range))
		}
	}
}

// merged returns the new values of the buffer in range r of chunk ci, by merging the values that the ranks pushed in
// role index ro as how specifies.
func (m *Model) merged(in Staged, how layout.Merge, ci, ro int, r layout.Range, sc *Step) []float32 {
	if sc.preaggregated {
		return m.aggregates[ro][r.Lo-m.lo : r.Hi-m.lo]
	}
	return m.merge(in, how, ci, ro, r, sc)
}

// merge computes the result of merged from the staged contributions.
func (m *Model) merge(in Staged, how layout.Merge, ci, ro int, r layout.Range, sc *Step) []float32 {
	if x := m.stagedAggregate(in, ci, ro, r.Lo, r.Hi, sc); x != nil {
		return x
	}
	out := make([]float32, r.Len())
	if m.cfg.Bundle > 1 {
		for lo := 0; lo < len(out); lo += optim.SpanLen {
			m.combineBundles(out[lo:min(lo+optim.SpanLen, len(out))], in.(StagedBundles), ci, ro, r.Lo+lo, sc)
		}
		return out
	}
	if m.agg.spec.Values {
		m.agg.values = true
		defer func() { m.agg.values = false }()
		for lo := r.Lo; lo < r.Hi; lo += optim.SpanLen {
			hi := min(lo+optim.SpanLen, r.Hi)
			m.combine(out[lo-r.Lo:hi-r.Lo], in, ci, ro, lo, hi, sc, false)
		}
	}
	at, rows := m.chunk(ci).Lo, make([][]float32, len(sc.Agg.Rows))
	for row := range rows {
		rows[row], _ = in.Read(row, sc.Agg.Rows[row].Rank, ci, ro, r.Lo-at, r.Hi-at)
	}
	aggregate.Merge(how, m.agg.spec, &sc.Agg, rows, out)
	return out
}

func sameHalf(x, y float32) bool {
	var h [2]uint16
	wire.ToHalf(h[:], []float32{x, y})
	return h[0] == h[1]
}
