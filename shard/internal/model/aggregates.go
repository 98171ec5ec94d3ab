package model

import "slices"

// StagedAggregates is a [Staged] that may have the aggregate of a chunk in place of the ranks' values.
type StagedAggregates interface {
	// Aggregate returns what [Model.AppendAggregate] has computed for a chunk, or nil.
	Aggregate(chunk int) []float32
}

// AggregateLen returns the number of values that [Model.AppendAggregate] appends for step t of chunk ci.
func (m *Model) AggregateLen(t uint64, ci int) int { return m.aggregateOffset(t, ci, len(m.List)) }

// aggregateOffset returns where the values of role index ro begin in the aggregate of step t of chunk ci.
func (m *Model) aggregateOffset(t uint64, ci, ro int) (at int) {
	for before := range ro {
		if m.Wants(t, before) {
			at += m.chunk(ci).Len()
		}
	}
	return at
}

// AppendAggregate appends the aggregate of chunk ci to dst, in each role that step sc.T needs. It changes no state.
func (m *Model) AppendAggregate(dst []float32, in Staged, sc *Step, ci int) []float32 {
	for ro := range m.List {
		if at, n := len(dst), m.chunk(ci).Len(); m.Wants(sc.T, ro) {
			dst = slices.Grow(dst, n)[:at+n]
			m.aggregateChunk(dst[at:], in, sc, ci, ro)
		}
	}
	return dst
}

// stagedAggregate returns the global parameters lo to hi−1 of the staged aggregate of chunk ci in role index ro. It
// returns nil if the chunk has the ranks' values instead.
func (m *Model) stagedAggregate(in Staged, ci, ro, lo, hi int, sc *Step) []float32 {
	staged, ok := in.(StagedAggregates)
	if !ok {
		return nil
	}
	x := staged.Aggregate(ci)
	if x == nil {
		return nil
	}
	at := m.aggregateOffset(sc.T, ci, ro) - m.chunk(ci).Lo
	return x[at+lo : at+hi]
}
