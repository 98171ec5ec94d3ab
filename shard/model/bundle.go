package model

import (
	"tributary/aggregate"
	"tributary/comm/wire"
	"tributary/internal/vec"
	"tributary/optim"
)

// StagedBundles is the [Staged] that a model with [Config.Bundle] needs.
type StagedBundles interface {
	Staged
	// ReadMean returns parameters lo to hi−1 of the mean that a worker has pushed for the bundle of rank. It returns
	// nil if the bundle's ranks were pushed separately.
	ReadMean(rank, chunk, ro, lo, hi int) []float32
}

// combineBundles writes the mean over all bundles to out, for the global parameters from lo on. They must lie in one
// tensor and in chunk ci, and be no more than a span.
func (m *Model) combineBundles(out []float32, in StagedBundles, ci, ro, lo int, sc *Step) {
	c, tensor := &m.agg, m.lay.Find(lo)
	lo -= m.chunk(ci).Lo
	hi := lo + len(out)
	c.means = c.means[:0]
	divided := 0
	for i := range sc.bundles.Within {
		within := &sc.bundles.Within[i]
		mean := in.ReadMean(within.Rows[0].Rank, ci, ro, lo, hi)
		if mean == nil {
			c.rows = c.rows[:0]
			for row := range within.Rows {
				x, _ := in.Read(row, within.Rows[row].Rank, ci, ro, lo, hi)
				c.rows = append(c.rows, x)
			}
			if divided == len(c.divided) {
				c.divided = append(c.divided, make([]float32, optim.SpanLen))
			}
			mean = c.divided[divided][:len(out)]
			divided++
			aggregate.BundleMean(tensor, within, c.rows, mean)
			if m.cfg.Push == wire.BF16 {
				roundToHalf(mean)
			}
		}
		c.means = append(c.means, mean)
	}
	aggregate.BundleMean(tensor, &sc.bundles.Over, c.means, out)
}

// roundToHalf gives x, which is no longer than a span, the values that a push in bfloat16 would deliver.
func roundToHalf(x []float32) {
	var half [optim.SpanLen]uint16
	vec.EncodeHalf(half[:len(x)], x)
	vec.DecodeHalf(x, half[:len(x)])
}
