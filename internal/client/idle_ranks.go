package client

import (
	"cmp"
	"slices"
)

// idleRanks counts, by next step, the ranks whose next step is known and that the application is not computing. Ranks
// at one step need the same parameters, so a message costs the same however many ranks a worker serves.
type idleRanks struct {
	steps []idleStep // ascending
}

type idleStep struct {
	next  uint64
	ranks int // above 0
}

// count adds n to the number of ranks at r's step, if r is idle.
func (x *idleRanks) count(r *rankState, n int) {
	if !r.known || r.issued {
		return
	}
	i, found := slices.BinarySearchFunc(x.steps, r.next, func(s idleStep, next uint64) int { return cmp.Compare(s.next, next) })
	if !found {
		x.steps = slices.Insert(x.steps, i, idleStep{next: r.next})
	}
	if x.steps[i].ranks += n; x.steps[i].ranks == 0 {
		x.steps = slices.Delete(x.steps, i, i+1)
	}
}

// before returns the steps below end.
func (x *idleRanks) before(end uint64) []idleStep {
	n := len(x.steps)
	for n > 0 && x.steps[n-1].next >= end {
		n--
	}
	return x.steps[:n]
}
