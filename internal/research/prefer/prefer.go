// Package prefer provides the parts of preference optimisation that are not losses: functions that select, filter and
// score responses, and that shape the distribution they are sampled from. The losses are in package objective. Callers
// pass in all randomness. Ties go to the first candidate.
package prefer

import (
	"cmp"
	"math"
	"slices"
)

// Pair holds the indexes of the chosen and the rejected response of a preference pair.
type Pair struct{ Chosen, Rejected int }

// Sigmoid returns 1/(1 + e⁻ˣ), the Bradley-Terry probability that a response wins if its reward is higher by x.
func Sigmoid(x float64) float64 { return 1 / (1 + math.Exp(-x)) }

// Normalize converts the logits scores to log-probabilities in place, and returns the log-sum-exp that it subtracted.
func Normalize(scores []float64) float64 {
	top, sum := slices.Max(scores), 0.0
	for _, z := range scores {
		sum += math.Exp(z - top)
	}
	top += math.Log(sum)
	for i := range scores {
		scores[i] -= top
	}
	return top
}

// descending returns the places of x from the greatest value to the least.
func descending(x []float64) []int {
	order := make([]int, len(x))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(x[j], x[i]) })
	return order
}

// Moments returns the mean of x and the sum of the squared distances from it.
func Moments(x []float64) (mean, squares float64) {
	for _, v := range x {
		mean += v
	}
	mean /= float64(max(1, len(x)))
	for _, v := range x {
		squares += (v - mean) * (v - mean)
	}
	return mean, squares
}
