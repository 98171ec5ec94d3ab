package main

import (
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/decide"
	"tributary/internal/test/tier"
)

// reluNetwork draws a network with one hidden layer whose kinks cross the budget set. Most of its output weights are
// negative, so that many maxima lie away from the corners.
func reluNetwork(seed int) func([]float64) float64 {
	units := uniform(seeded(7, seed), 16, items+2, -1, 1)
	return func(s []float64) (sum float64) {
		for _, unit := range units {
			sum += (unit[items] - 0.5) * max(0, floats.Dot(unit[:items], s)+unit[items+1]/2)
		}
		return sum
	}
}

func TestWorstScenarioMatchesAFineGrid(t *testing.T) {
	const budget = 1.5
	grid := decide.Product(floats.Span(make([]float64, 21), 0, 1), items)
	grid = slices.DeleteFunc(grid, func(s []float64) bool { return floats.Sum(s) > budget+1e-9 })
	for seed := range 20 {
		cost := reluNetwork(seed)
		costs := make([]float64, len(grid))
		for i, s := range grid {
			costs[i] = cost(s)
		}
		found := worstScenario(cost, budget, ascentSteps)
		if slices.Min(found) < 0 || slices.Max(found) > 1 || floats.Sum(found) > budget+1e-9 {
			t.Errorf("network %d: %v is outside the budget set", seed, found)
		}
		if low, high := slices.Min(costs), slices.Max(costs); cost(found) < high-0.01*(high-low) {
			t.Errorf("network %d: the search reaches %v, and the grid spans %v to %v", seed, cost(found), low, high)
		}
	}
}

func TestSearchWithTheExactSecondStageIsNearlyOptimal(t *testing.T) {
	tier.Long(t)
	profits, err := robustProfits(&run{}, (*decide.Knapsack).Second)
	if err != nil || profits[0] < 98 {
		t.Errorf("the profits are %.1f (%v): want at least 98 from the search", profits, err)
	}
}

func TestJoinedEncodingBeatsIgnoringUncertainty(t *testing.T) {
	tier.Long(t)
	profits, err := joined.experiment(&run{ctx: t.Context(), seed: 1})
	if err != nil || profits[0] < profits[2]+5 {
		t.Errorf("the profits are %.1f (%v): want the first at least 5 above the last", profits, err)
	}
}
