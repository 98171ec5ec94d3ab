package main

import (
	"slices"

	"gonum.org/v1/gonum/floats"
)

// tree releases running sums with the noise of a binary tree: the sum of t vectors has that of
// one node for each binary digit of t.
type tree struct {
	scale float64
	noise func(level, node int) []float64
	sum   []float64
	t     int
}

// add returns the noisy sum with one more vector.
func (r *tree) add(x []float64) []float64 {
	if r.t++; r.sum == nil {
		r.sum = make([]float64, len(x))
	}
	floats.Add(r.sum, x)
	noisy := slices.Clone(r.sum)
	for level := 0; r.t>>level > 0; level++ {
		if node := r.t >> level; node%2 == 1 {
			floats.AddScaled(noisy, r.scale, r.noise(level, node-1))
		}
	}
	return noisy
}

// ftrl is DP-FTRL (Kairouz et al., 2021): the parameters follow from the noisy sum of all
// clipped gradients.
type ftrl struct {
	tree
	start    []float64
	lr, clip float64
}

// step returns the parameters after one more gradient, which it clips in place.
func (f *ftrl) step(g []float64) []float64 {
	floats.Scale(f.clip/max(f.clip, floats.Norm(g, 2)), g)
	sum := f.add(g)
	return floats.AddScaledTo(sum, f.start, -f.lr, sum)
}
