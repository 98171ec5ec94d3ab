// Package stats summarizes repeated measurements of benchmarks.
package stats

import (
	"slices"
)

func Median(x []float64) float64 {
	s := slices.Sorted(slices.Values(x))
	return s[len(s)/2]
}
