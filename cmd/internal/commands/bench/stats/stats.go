// Package stats summarizes repeated measurements of benchmarks.
package stats

import (
	"slices"
)

// Median returns the median of x, which must not be empty. For an even length it returns the upper of the two middle
// values.
func Median(x []float64) float64 {
	s := slices.Sorted(slices.Values(x))
	return s[len(s)/2]
}
