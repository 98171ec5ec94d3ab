package solve

import (
	"slices"
	"sort"
)

// ProjectSimplex returns the point nearest to x with no negative element and
// sum 1.
//
// Held, Wolfe and Crowder, "Validation of subgradient optimization", 1974: all
// elements lose the same amount, and those below it become 0.
func ProjectSimplex(x []float64) []float64 {
	sorted := slices.Clone(x)
	sort.Sort(sort.Reverse(sort.Float64Slice(sorted)))
	loss, sum := 0.0, 0.0
	for k, v := range sorted {
		sum += v
		if l := (sum - 1) / float64(k+1); v > l {
			loss = l
		}
	}
	y := make([]float64, len(x))
	for i, v := range x {
		y[i] = max(0, v-loss)
	}
	return y
}
