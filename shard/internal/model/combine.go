package model

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/internal/core/aggregate"
	"tributary/layout"
	"tributary/optim"
)

// combiner holds the aggregation rule's persistent state, and scratch space for the span being combined. slots is
// indexed [slot][rank], with a single vector for a slot that is not per rank, and each vector is as long as the shard.
// Only updates and restores change slots and state.
type combiner struct {
	spec  *aggregate.Spec
	slots [][][]float32
	state []float64

	values   bool        // the inputs are buffer values, not gradients
	rows     [][]float32 // each rank's values for the current span
	bundles  meanRows    // each bundle's mean for the current span
	parts    meanRows    // likewise for the parts of one bundle
	half     [][]uint16
	span     aggregate.Span[float32]
	old, new [][][]float32
	unused   [][][]float32 // receives the slot updates of passes before the last, which are discarded
}

func newCombiner(spec *aggregate.Spec, ranks, n int) combiner {
	c := combiner{spec: spec, state: make([]float64, spec.State)}
	vectors := func(n int) (x [][][]float32) {
		for i := range spec.Slots {
			of := make([][]float32, 1)
			if spec.Slots[i].ByRank {
				of = make([][]float32, ranks)
			}
			for j := range of {
				of[j] = make([]float32, n)
			}
			x = append(x, of)
		}
		return x
	}
	c.slots, c.old, c.new, c.unused = vectors(n), vectors(0), vectors(0), vectors(optim.SpanLen)
	return c
}

// start resets the aggregation rule's slots and state to zero.
func (c *combiner) start() {
	clear(c.state)
	for _, of := range c.slots {
		for _, x := range of {
			clear(x)
		}
	}
}

// These are the names of the checkpoint sections that hold the aggregation rule's state.
const (
	aggState = "aggregate/state"
	aggSlot  = "aggregate/slot/"
)

func (c *combiner) section(slot, rank int) string {
	if c.spec.Slots[slot].ByRank {
		return fmt.Sprintf("%s%s/%d", aggSlot, c.spec.Slots[slot].Name, rank)
	}
	return aggSlot + c.spec.Slots[slot].Name
}

// named returns the slot vector that the checkpoint section with the given name belongs to, or nil if there is none.
func (c *combiner) named(section string) []float32 {
	for i, of := range c.slots {
		for rank, x := range of {
			if c.section(i, rank) == section {
				return x
			}
		}
	}
	return nil
}

// zeros replaces the values of a rank that pushed a null contribution for only part of the model.
var zeros [optim.SpanLen]float32

// rows returns each contributing rank's values in role index ro for the global parameters lo to hi−1 of chunk ci.
func (m *Model) rows(in Staged, ci, ro, lo, hi int, sc *Step) [][]float32 {
	c, at := &m.agg, m.chunk(ci).Lo
	c.rows = c.rows[:0]
	for i := range sc.Agg.Rows {
		x, ok := in.Read(i, sc.Agg.Rows[i].Rank, ci, ro, lo-at, hi-at)
		if !ok {
			x = zeros[:hi-lo]
		}
		c.rows = append(c.rows, x)
	}
	return c.rows
}

// combine aggregates the ranks' contributions in role index ro for the global parameters lo to hi−1 of chunk ci, and
// writes the result to g. It may run several times per step, and updates the aggregation rule's slots only if final is
// true.
func (m *Model) combine(g []float32, in Staged, ci, ro, lo, hi int, sc *Step, final bool) {
	if sc.Agg.Idle {
		clear(g)
		return
	}
	if x := m.stagedAggregate(in, ci, ro, lo, hi, sc); x != nil {
		copy(g, x)
		return
	}
	m.combineUnrounded(g, in, ci, ro, lo, hi, sc, final)
	if m.cfg.Native.RoundsAggregate(layout.Range{Lo: lo, Hi: hi}) {
		vec.RoundToHalf(g)
	}
}

// combineUnrounded applies the aggregation rule for [Model.combine].
func (m *Model) combineUnrounded(g []float32, in Staged, ci, ro, lo, hi int, sc *Step, final bool) {
	c := &m.agg
	if sum := in.Sum(ro, lo-m.lo, hi-m.lo); sum != nil {
		vec.FromFixed(g, sum, sc.Agg.Coef[sc.Agg.M])
		return
	}
	if m.cfg.Bundle > 1 {
		m.combineBundles(g, in.(StagedBundles), ci, ro, lo, sc)
		return
	}
	if !c.spec.Combines && !c.spec.Fixed {
		m.weigh(g, in, ci, ro, lo, hi, sc)
		return
	}
	sp := &c.span
	sp.At, sp.Rows, sp.Out, sp.Values = lo, m.rows(in, ci, ro, lo, hi, sc), g, c.values
	sp.Slots, sp.Next = nil, nil
	if ro == sc.lead {
		sp.Slots = c.slice(c.old, lo-m.lo, hi-m.lo)
		if sp.Next = sp.Slots; !final {
			sp.Next = c.unused
			for _, of := range c.unused {
				for r := range of {
					of[r] = of[r][:hi-lo]
				}
			}
		}
	}
	if c.spec.Draws {
		if cap(sp.Draws) < optim.SpanLen {
			sp.Draws = make([]float64, optim.SpanLen)
		}
		sp.Draws = sp.Draws[:hi-lo]
		sc.Agg.FillDraws(sp.Draws, m.List[ro], lo)
	}
	m.cfg.Agg.Combine(&sc.Agg, sp)
}

// slice sets each vector in dst to elements lo to hi−1 of the corresponding aggregation slot, and returns dst.
func (c *combiner) slice(dst [][][]float32, lo, hi int) [][][]float32 {
	for i, of := range c.slots {
		for r, x := range of {
			dst[i][r] = x[lo:hi]
		}
	}
	return dst
}

// weigh writes the weighted sum of the ranks' contributions to g. It is the fast path of combine for rules that need
// nothing else. Parameters that a sparse contribution omits count as zero.
func (m *Model) weigh(g []float32, in Staged, ci, ro, lo, hi int, sc *Step) {
	c, at := &m.agg, m.chunk(ci).Lo
	if m.cfg.Push == wire.BF16 {
		c.half = c.half[:0]
		for i := range sc.Agg.Rows {
			c.half = append(c.half, in.ReadHalf(sc.Agg.Rows[i].Rank, ci, ro, lo-at, hi-at))
		}
		vec.CombineHalf(g, c.half, sc.Agg.Weights)
		return
	}
	c.rows = c.rows[:0]
	for i := range sc.Agg.Rows {
		x, _ := in.Read(i, sc.Agg.Rows[i].Rank, ci, ro, lo-at, hi-at)
		c.rows = append(c.rows, x)
	}
	vec.Combine(g, c.rows, sc.Agg.Weights)
}
