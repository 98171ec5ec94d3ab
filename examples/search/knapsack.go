package main

import (
	"cmp"
	"math"
	"slices"

	"tributary/search/decide"
)

// Each sequence offers 512 items of equal weight, of which 64 fit.
const offered, fitting = 512, 64

// onlineKnapsack compares thresholds for an online knapsack with the offline optimum. It measures unfairness as the share of
// rejected items that are denser than an admitted one.
func onlineKnapsack(r *run) error {
	k, sequences := decide.OnlineKnapsack{Low: 1, High: 50}, r.times(200)
	names := []string{"classic", "ECT, fairness 0.5", "randomized", "LA-ECT, trust 0.5", "LA-ECT, trust 1"}
	value, unfair := make([]float64, len(names)), make([]float64, len(names))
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
			total, passedOver := judgeAdmissions(items, threshold.Admit(items))
			value[i] += total / optimum / float64(sequences)
			unfair[i] += passedOver / float64(sequences)
		}
	}
	for i, name := range names {
		r.say("%-18s %.3f of the optimum; %.3f of the rejected items are denser than an admitted one", name, value[i], unfair[i])
	}
	return nil
}

// judgeAdmissions returns the admitted value, and the share of rejected items that are worth more than an admitted one.
func judgeAdmissions(items []decide.Item, admitted []int) (total, passedOver float64) {
	least := math.Inf(1)
	for _, i := range admitted {
		total += items[i].Value
		least = min(least, items[i].Value)
	}
	for i, item := range items {
		if item.Value > least && !slices.Contains(admitted, i) {
			passedOver++
		}
	}
	return total, passedOver / float64(len(items)-len(admitted))
}
