package tape

import (
	"runtime"
	"sync"
)

// large is the number of elements from which an operation is worth dividing among the processors.
const large = 1 << 17

// byRows computes the result d from its operands x and y, by calling f for ranges of its rows. Each number is computed
// by one call, so its bits do not depend on the ranges.
func byRows(d, x, y *node, f func(d, x, y *node, lo, hi int)) {
	if len(d.data) == 0 || max(len(d.data), len(x.data)) < large {
		f(d, x, y, 0, d.rows)
		return
	}
	var wg sync.WaitGroup
	parts := min(d.rows, runtime.GOMAXPROCS(0))
	for i := 1; i < parts; i++ {
		wg.Go(func() { f(d, x, y, d.rows*i/parts, d.rows*(i+1)/parts) })
	}
	f(d, x, y, 0, d.rows/parts)
	wg.Wait()
}
