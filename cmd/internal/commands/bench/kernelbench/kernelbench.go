// Package kernelbench compares the speed of update rules and of gradient aggregation with the machine's memory
// bandwidth.
//
// The baseline is the loop a[i] += s·b[i], which moves 12 bytes per element. If there is a C compiler, the loop is
// compiled from C and runs in a separate process. Otherwise package vec provides it. Every measurement is paired with
// runs of that loop just before and after it, because the bandwidth of a shared machine changes from one second to the
// next.
package kernelbench

import (
	"slices"
	"sync"
	"time"
)

// updateBytes is the number of bytes that a[i] += s·b[i] moves per element.
const updateBytes = 12

// Range holds the median, the minimum and the maximum of several measurements.
type Range struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// RangeOf returns the range of xs, which is zero if xs is empty.
func RangeOf(xs []float64) Range {
	if len(xs) == 0 {
		return Range{}
	}
	s := slices.Sorted(slices.Values(xs))
	n := len(s)
	return Range{Median: (s[(n-1)/2] + s[n/2]) / 2, Min: s[0], Max: s[n-1]}
}

// parallel runs f for every thread and returns how long it took.
func parallel(threads int, f func(thread int)) time.Duration {
	start := time.Now()
	if threads == 1 {
		f(0)
		return time.Since(start)
	}
	var wg sync.WaitGroup
	for i := range threads {
		wg.Go(func() { f(i) })
	}
	wg.Wait()
	return time.Since(start)
}
