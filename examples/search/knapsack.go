package main

import (
	"cmp"
	"math"
	"slices"

	"tributary/internal/research/decide"
)

// Each sequence offers 512 items of equal weight, of which 64 fit.
const offered, fitting = 512, 64

// onlineKnapsack compares thresholds for an online knapsack with the offline optimum.
func onlineKnapsack(r *run) error {
	k, sequences := decide.OnlineKnapsack{Low: 1, High: 50}, r.times(200)
	names := []string{"classic", "ECT, fairness 0.5", "randomized", "LA-ECT, trust 0.5", "LA-ECT, trust 1"}
	value, fair := make([]float64, len(names)), make([]float64, len(names))
	for sequence := range sequences {
		random, items := seeded(1, sequence), make([]decide.Item, offered)
		for i := range items {
			items[i] = decide.Item{Value: math.Pow(k.High, random.Float64()) / fitting, Weight: 1.0 / fitting}
		}
		best := slices.SortedFunc(slices.Values(items), func(a, b decide.Item) int { return cmp.Compare(b.Value, a.Value) })[:fitting]
		optimum := 0.0
		for _, item := range best {
			optimum += item.Value
		}
		// The prediction is the least density of the optimum, with an error of about 20 %.
		predicted := best[fitting-1].Value * fitting * math.Exp(0.2*random.NormFloat64())
		for i, threshold := range []decide.Threshold{k.Classic, k.Fair(0.5), k.Randomized(random.Float64()), k.Predicted(predicted, 0.5), k.Predicted(predicted, 1)} {
			for _, admitted := range threshold.Admit(items) {
				value[i] += items[admitted].Value / optimum / float64(sequences)
			}
			fair[i] += constantShare(k, threshold) / float64(sequences)
		}
	}
	for i, name := range names {
		r.say("%-18s %.3f of the optimum, with a constant threshold for %.2f of the capacity", name, value[i], fair[i])
	}
	return nil
}

// constantShare returns the largest share of the capacity over which a threshold admits the same items. That is the
// paper's fairness: within this share, an item's chance does not depend on when it arrives.
func constantShare(k decide.OnlineKnapsack, threshold decide.Threshold) float64 {
	const parts = 1000
	longest, run, before := 0, 0, 0.0
	for i := range parts {
		now := max(threshold(float64(i)/parts), k.Low)
		if now != before {
			run = 0
		}
		run++
		longest, before = max(longest, run), now
	}
	return float64(longest) / parts
}
