package faults

import (
	"context"
	"runtime"
	"sync"
)

// Summary is the outcome of a range of seeds.
type Summary struct {
	From   uint64   `json:"from"`
	Seeds  uint64   `json:"seeds"` // the number of seeds that ran, which is fewer than requested after an interruption
	Failed []uint64 `json:"failed"`
	Counts Counts   `json:"counts"` // summed over all seeds
}

// Range runs n consecutive seeds, the first of which is the argument from. A seed runs on one goroutine. The argument
// workers limits how many run at a time; 0 means one per core. The callback each, if not nil, gets the results one at a
// time in the order of the seeds. When ctx ends, Range returns once the running seeds have ended.
func Range(ctx context.Context, from, n uint64, workers int, each func(Result)) Summary {
	if workers <= 0 {
		workers = runtime.GOMAXPROCS(0)
	}
	type slot chan Result
	// order queues each started seed's result channel. Its capacity limits how far seeds run ahead of the slowest one.
	order := make(chan slot, 4*workers)
	work := make(chan func())
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for f := range work {
				f()
			}
		})
	}
	wg.Go(func() {
		defer close(order)
		defer close(work)
		for i := range n {
			s := make(slot, 1)
			select {
			case order <- s:
			case <-ctx.Done():
				return
			}
			work <- func() { s <- Run(from+i, nil) }
		}
	})
	sum := Summary{From: from, Failed: []uint64{}}
	for s := range order {
		r := <-s
		sum.Seeds++
		sum.Counts.add(&r.Counts)
		if !r.OK {
			sum.Failed = append(sum.Failed, r.Seed)
		}
		if each != nil {
			each(r)
		}
	}
	wg.Wait()
	return sum
}
