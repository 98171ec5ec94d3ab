package model

import (
	"tributary/internal/core/snapshot"
	"tributary/optim"
)

// counts has, for a job with [protocol.Update.CountsByTensor], the updates that each block has missed: those in which
// its tensor was unused, or no rank had a gradient. Each block counts for itself, because the chunks of a tensor commit
// at different times and on different shards.
type counts struct {
	missed map[int]uint64 // by the block's first parameter; blocks that have missed none are absent
	own    optim.Step     // the scalars for own.Missed, unless that is 0
}

// countMissed notes the blocks of chunk ci that step sc leaves out.
func (m *Model) countMissed(sc *Step, ci int) {
	if !m.cfg.CountsByTensor || !sc.Agg.Idle && len(sc.unusedBits) == 0 {
		return
	}
	m.work.blocks = m.lay.Blocks(m.work.blocks[:0], m.first+ci)
	for _, b := range m.work.blocks {
		if sc.Agg.Idle || sc.unused(b.Tensor) {
			m.counts.missed[b.Lo]++
		}
	}
}

// beginPass forgets the scalars that [Model.scalarsOf] has computed.
func (c *counts) beginPass() { c.own.Missed = 0 }

// scalarsOf returns the scalars of a pass for the block that begins at parameter lo. They are valid until the next call.
func (m *Model) scalarsOf(sc *Step, pass, lo int) *optim.Step {
	missed, own := m.counts.missed[lo], &m.counts.own
	if missed == 0 {
		return &sc.K
	}
	if own.Missed != missed {
		k := sc.K
		k.Missed, k.Coef, k.Groups, k.Next = missed, own.Coef[:0], own.Groups, append(own.Next[:0], k.Next...) // The rule writes these.
		*own = k
		m.cfg.Rule.Prepare(pass, own)
	}
	return own
}

// appendMissed appends the section [snapshot.Missed] of chunk ci to parts, unless the chunk has missed no update.
func (m *Model) appendMissed(parts []snapshot.Section, ci int) []snapshot.Section {
	if len(m.counts.missed) == 0 {
		return parts
	}
	var pairs []float64
	for _, b := range m.lay.Blocks(nil, m.first+ci) {
		if n := m.counts.missed[b.Lo]; n > 0 {
			pairs = append(pairs, float64(b.Tensor), float64(n))
		}
	}
	if pairs == nil {
		return parts
	}
	return append(parts, snapshot.Section{Name: snapshot.Missed, Range: m.chunk(ci), F64: pairs})
}

// restoreMissed loads a section [snapshot.Missed].
func (m *Model) restoreMissed(p snapshot.Section) {
	lo, hi := 0, m.cfg.Chunks.Len()
	if ci, ok := m.ChunkOf(p); ok {
		lo, hi = ci, ci+1
	} else if p.Len() > 0 {
		return
	}
	byTensor := map[int]uint64{}
	for x := p.F64; len(x) >= 2; x = x[2:] {
		byTensor[int(x[0])] = uint64(x[1])
	}
	for ci := lo; ci < hi; ci++ {
		for _, b := range m.lay.Blocks(nil, m.first+ci) {
			if n := byTensor[b.Tensor]; n > 0 {
				m.counts.missed[b.Lo] = n
			}
		}
	}
}

// missedOf returns the updates that each parameter of chunk ci has missed.
func (m *Model) missedOf(ci int) []float32 {
	x := make([]float32, 0, m.chunk(ci).Len())
	for _, b := range m.lay.Blocks(nil, m.first+ci) {
		n := float32(m.counts.missed[b.Lo])
		for range b.Len() {
			x = append(x, n)
		}
	}
	return x
}
