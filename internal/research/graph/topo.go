package graph

import (
	"cmp"
	"slices"
	"sync"

	"gonum.org/v1/gonum/mat"
)

// Topo learns a directed acyclic graph by local search over topological orders of the variables, swapping pairs of
// them.
//
// Deng et al., "Optimizing NOTEARS Objectives via Topological Swaps", ICML 2023, arXiv:2305.17277.
type Topo struct {
	Moments      *mat.Dense
	Cycles       Cycles // ranks the candidate swaps; the authors use [LogDet]
	Small, Large int    // number of swaps to try first, and to try if none of those helps
	LargeLeft    int    // how many more times the larger set of swaps may be tried
}

// Fit regresses each variable on the variables that precede it in order. It returns the matrix of coefficients and half
// the squared error.
func (t *Topo) Fit(order []int) (w *mat.Dense, loss float64) {
	d := len(order)
	w = mat.NewDense(d, d, nil)
	var c mat.Dense // in the order
	c.Apply(func(i, j int, _ float64) float64 { return t.Moments.At(order[i], order[j]) }, t.Moments)
	for k, j := range order {
		var effects mat.Dense
		if loss += c.At(k, k) / 2; k == 0 || effects.Solve(c.Slice(0, k, 0, k), c.Slice(0, k, k, k+1)) != nil {
			continue // without causes, or with some that repeat each other
		}
		for place, i := range order[:k] {
			w.Set(i, j, effects.At(place, 0))
			loss -= w.At(i, j) * c.At(place, k) / 2
		}
	}
	return w, loss
}

// Exchange is a swap of two variables in the order, with the loss after the swap.
type Exchange struct {
	Later, Earlier int
	Loss           float64
}

// apply makes the exchange, and returns the stretch of places that it spans.
func (e Exchange) apply(order []int) (lo, hi int) {
	lo, hi = slices.Index(order, e.Earlier), slices.Index(order, e.Later)
	order[lo], order[hi] = order[hi], order[lo]
	return lo, hi + 1
}

// Step tries swaps of variables in parallel. It returns an order with a lower loss, or nil if it finds none, and the
// swaps that it tried.
func (t *Topo) Step(order []int) (better []int, tried []Exchange) {
	w, loss := t.Fit(order)
	_, slope := t.Cycles(w)
	tried = t.try(order, slope, t.Small, nil)
	if better = combined(order, tried, loss); better == nil && t.LargeLeft > 0 {
		t.LargeLeft--
		tried = t.try(order, slope, t.Large, tried)
		better = combined(order, tried, loss)
	}
	return better, tried
}

// try appends to tried those of the n exchanges of least slope, and their ties, that it lacks.
func (t *Topo) try(order []int, slope mat.Matrix, n int, tried []Exchange) []Exchange {
	var all []Exchange
	var slopes []float64
	for i := range order {
		for _, j := range slices.Sorted(slices.Values(order[:slices.Index(order, i)])) {
			all, slopes = append(all, Exchange{Later: i, Earlier: j}), append(slopes, slope.At(i, j))
		}
	}
	slices.Sort(slopes)
	all = slices.DeleteFunc(all, func(e Exchange) bool {
		return slope.At(e.Later, e.Earlier) > slopes[min(n, len(slopes))-1] ||
			slices.ContainsFunc(tried, func(o Exchange) bool { return o.Later == e.Later && o.Earlier == e.Earlier })
	})
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			other := slices.Clone(order)
			all[i].apply(other)
			_, all[i].Loss = t.Fit(other)
		})
	}
	wg.Wait()
	return append(tried, all...)
}

// combined makes the exchanges below loss, the best first, whose stretches do not touch.
func combined(order []int, tried []Exchange, loss float64) (better []int) {
	taken := make([]bool, len(order))
	for _, e := range slices.SortedStableFunc(slices.Values(tried), func(a, b Exchange) int { return cmp.Compare(a.Loss, b.Loss) }) {
		lo, hi := e.apply(slices.Clone(order))
		if !(e.Loss < loss) || slices.Contains(taken[lo:hi], true) {
			continue
		}
		if better == nil {
			better = slices.Clone(order)
		}
		e.apply(better)
		for i := lo; i < hi; i++ {
			taken[i] = true
		}
	}
	return better
}
