package model

import (
	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/layout"
	"tributary/optim"
)

// StagedBundles is the [Staged] that a model with [Config.Bundle] needs.
type StagedBundles interface {
	Staged
	// ReadMean returns parameters lo to hi−1 of the mean that a worker has pushed for the bundle of rank. It returns
	// nil if the bundle's ranks were pushed separately.
	ReadMean(rank, chunk, ro, lo, hi int) []float32
}

// StagedParts is the [Staged] that a model with [Config.BundleParts] needs.
type StagedParts interface {
	StagedBundles
	// ReadPartMean is like ReadMean for the rank's part of its bundle.
	ReadPartMean(rank, chunk, ro, lo, hi int) []float32
}

// meanRows collects the means of one level for a span.
type meanRows struct {
	rows   [][]float32
	memory [][]float32 // by row, for the means that no worker has taken
}

func (r *meanRows) reset() { r.rows = r.rows[:0] }

func (r *meanRows) add(mean []float32) { r.rows = append(r.rows, mean) }

// scratch returns memory for the n values of the next row.
func (r *meanRows) scratch(n int) []float32 {
	for len(r.memory) <= len(r.rows) {
		r.memory = append(r.memory, make([]float32, optim.SpanLen))
	}
	return r.memory[len(r.rows)][:n]
}

// stagedSpan names the parameters lo to hi−1 of a chunk in role index ro. They lie in one tensor.
type stagedSpan struct {
	tensor            *layout.Tensor
	chunk, ro, lo, hi int
}

// combineBundles writes the mean over all bundles to out, for the global parameters from lo on. They must lie in one
// tensor and in chunk ci, and be no more than a span.
func (m *Model) combineBundles(out []float32, in StagedBundles, ci, ro, lo int, sc *Step) {
	means, first := &m.agg.bundles, lo-m.chunk(ci).Lo
	sp := stagedSpan{m.lay.Find(lo), ci, ro, first, first + len(out)}
	means.reset()
	for i := range sc.bundles.Within {
		within := &sc.bundles.Within[i]
		if pushed := in.ReadMean(within.Rows[0].Rank, ci, ro, sp.lo, sp.hi); pushed != nil {
			means.add(pushed)
			continue
		}
		mean := means.scratch(len(out))
		if len(sc.bundles.Parts) > 0 {
			m.combineParts(mean, in.(StagedParts), sp, &sc.bundles.Parts[i])
		} else {
			m.combineRanks(mean, in, sp, within)
		}
		if m.roundsMean(layout.Range{Lo: lo, Hi: lo + len(out)}, sc.T) {
			vec.RoundToHalf(mean)
		}
		means.add(mean)
	}
	aggregate.BundleMean(sp.tensor, &sc.bundles.Over, means.rows, out)
}

// roundsMean reports whether a worker would round a bundle's mean of the parameters in r at step t. The second phase of
// the rule external must deliver rank 0's parameters unchanged.
func (m *Model) roundsMean(r layout.Range, t uint64) bool {
	isResult := m.spec.External && m.PhaseOf(t) > 0
	return m.cfg.Push == wire.BF16 || m.cfg.Native.RoundsMean(r) && !isResult
}

// combineParts writes the mean over the parts of one bundle to out.
func (m *Model) combineParts(out []float32, in StagedParts, sp stagedSpan, parts *aggregate.Bundles) {
	means := &m.agg.parts
	means.reset()
	for i := range parts.Within {
		within := &parts.Within[i]
		mean := in.ReadPartMean(within.Rows[0].Rank, sp.chunk, sp.ro, sp.lo, sp.hi)
		if mean == nil {
			mean = means.scratch(len(out))
			m.combineRanks(mean, in, sp, within)
		}
		means.add(mean)
	}
	aggregate.BundleMean(sp.tensor, &parts.Over, means.rows, out)
}

// combineRanks writes the mean of the ranks in k, which were pushed separately, to out.
func (m *Model) combineRanks(out []float32, in Staged, sp stagedSpan, k *aggregate.Step) {
	c := &m.agg
	c.rows = c.rows[:0]
	for row := range k.Rows {
		x, _ := in.Read(row, k.Rows[row].Rank, sp.chunk, sp.ro, sp.lo, sp.hi)
		c.rows = append(c.rows, x)
	}
	aggregate.BundleMean(sp.tensor, k, c.rows, out)
}
