package rl

import (
	"cmp"
	"math"
	"slices"
)

// SharpeAtK judges estimates of policies' values by the k policies that they rank first: the gain
// of the truly best of them over the behaviour policy, divided by the standard deviation of
// their true values. It is NaN for k below 2. Of equal estimates the later ranks first.
//
// As in hakuhodo-technologies/scope-rl.
func SharpeAtK(estimates, truth []float64, behaviour float64, k int) float64 {
	if k < 2 {
		return math.NaN()
	}
	order := make([]int, len(truth))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(cmp.Compare(estimates[b], estimates[a]), b-a) })
	var chosen []float64
	for _, i := range order[:min(k, len(order))] {
		chosen = append(chosen, truth[i])
	}
	_, std := moments(chosen, 1)
	return max(slices.Max(chosen)-behaviour, 0) / std
}

// ParetoGap is the least amount that, added to every objective of x, leaves it undominated by
// the arms. For cumulative rewards it is the adversarial Pareto regret. The paper's definition
// could be read only in part.
func ParetoGap(arms [][]float64, x []float64) (gap float64) {
	for _, arm := range arms {
		gap = max(gap, slices.Min(addScaled(slices.Clone(arm), -1, x)))
	}
	return gap
}

// ParetoRegret is the sum of the gaps of the arms that were pulled.
func ParetoRegret(means [][]float64, pulled []int) (regret float64) {
	for _, arm := range pulled {
		regret += ParetoGap(means, means[arm])
	}
	return regret
}
