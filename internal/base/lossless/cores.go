package lossless

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// blocksPerCore is the least work for which waking another core pays.
const blocksPerCore = 4

// working counts the goroutines of this process that code or decode.
var working atomic.Int64

// onFreeCores calls do for each of n blocks, and returns the time that this has taken on all cores together. The caller
// works too, and gets help only from cores that no other call uses.
func onFreeCores(n int, do func(c *coder, block int)) time.Duration {
	var next, spent atomic.Int64
	work := func() {
		defer working.Add(-1)
		began, c := time.Now(), coders.Get().(*coder)
		defer coders.Put(c)
		for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
			do(c, i-1)
		}
		spent.Add(int64(time.Since(began)))
	}
	var helpers sync.WaitGroup
	working.Add(1)
	for range n/blocksPerCore - 1 {
		if working.Add(1) > int64(runtime.GOMAXPROCS(0)) {
			working.Add(-1)
			break
		}
		helpers.Go(work)
	}
	work()
	helpers.Wait()
	return time.Duration(spent.Load())
}
