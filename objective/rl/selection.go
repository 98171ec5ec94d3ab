package rl

import (
	"cmp"
	"math"
	"slices"

	"tributary/internal/base/rng"
)

// SharpeAtK rates off-policy estimates of policies' values by the k policies that they rank highest. It returns the
// gain of the truly best of these over the behaviour policy's value, divided by the standard deviation of their true
// values. It returns NaN if k < 2. Among equal estimates, the later one ranks higher.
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

// ParetoGap returns the smallest amount that must be added to every objective of the reward vector x so that none of
// the arms dominates it. For cumulative rewards this is the adversarial Pareto regret. Only part of the paper's
// definition was available.
func ParetoGap(arms [][]float64, x []float64) (gap float64) {
	for _, arm := range arms {
		gap = max(gap, slices.Min(addScaled(slices.Clone(arm), -1, x)))
	}
	return gap
}

// ParetoRegret returns the sum of the [ParetoGap] of each pulled arm, given the mean reward vectors of all arms.
func ParetoRegret(means [][]float64, pulled []int) (regret float64) {
	for _, arm := range pulled {
		regret += ParetoGap(means, means[arm])
	}
	return regret
}

// Exp3P runs the bandit algorithm Exp3.P for the given numbers of arms and rounds, and returns the arm pulled in each
// round. pull returns a reward in [0, 1]. An arm that is best in one objective is undominated, so running Exp3.P on any
// single objective keeps the Pareto regret small. It is unconfirmed that the paper on Pareto regret uses this
// algorithm.
//
// Auer et al., 2002, with the constants for a known number of rounds.
func Exp3P(arms, rounds int, seed uint64, pull func(round, arm int) float64) (pulled []int) {
	n := float64(arms)
	bonus := math.Sqrt(math.Log(n) / (n * float64(rounds)))
	rate, explore := 0.95*bonus, min(1, 1.05*n*bonus)
	gains, logp, k := make([]float64, arms), make([]float64, arms), rng.New(seed, "exp3p")
	for round := range rounds {
		top, sum := slices.Max(gains), 0.0
		for _, g := range gains {
			sum += math.Exp(rate * (g - top))
		}
		for i, g := range gains {
			logp[i] = math.Log((1-explore)*math.Exp(rate*(g-top))/sum + explore/n)
		}
		arm := Sample(logp, k.With(uint64(round)))
		for i := range gains {
			gains[i] += bonus * math.Exp(-logp[i])
		}
		gains[arm] += pull(round, arm) * math.Exp(-logp[arm])
		pulled = append(pulled, arm)
	}
	return pulled
}
