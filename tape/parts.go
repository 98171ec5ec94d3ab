package tape

import (
	"runtime"
	"sync"
)

// large is the number of elements from which an operation is worth dividing among the processors.
const large = 1 << 17

// inParts calls f, on all processors, with ranges that together cover 0 to n. Each number of a result is computed by
// one call, so its bits do not depend on the division. Callers test for [large] first, since f is allocated.
func inParts(n int, f func(lo, hi int)) {
	var wg sync.WaitGroup
	parts := min(n, runtime.GOMAXPROCS(0))
	for i := 1; i < parts; i++ {
		wg.Go(func() { f(n*i/parts, n*(i+1)/parts) })
	}
	f(0, n/parts)
	wg.Wait()
}

// byRows computes the result d from its operands x and y, by calling f for ranges of its rows.
func byRows(d, x, y *node, f func(d, x, y *node, lo, hi int)) {
	if len(d.data) == 0 || max(len(d.data), len(x.data)) < large {
		f(d, x, y, 0, d.rows)
		return
	}
	inParts(d.rows, func(lo, hi int) { f(d, x, y, lo, hi) })
}
