package main

import (
	"math"

	"tributary/internal/research/decide"
)

// causal chooses how much to produce while an adversary chooses the demand. Only the graph is known:
// production gives a stock, stock and demand the reward.
func causal(r *run) error {
	random, levels := seeded(1, 1), []float64{0, 0.2, 0.4, 0.6, 0.8, 1}
	outcome := func(production, demand float64) []float64 {
		stock := production*production + 0.02*random.NormFloat64()
		return []float64{stock, math.Exp(-8 * (stock - demand) * (stock - demand))}
	}
	model := &decide.Causal{Beta: 1, Grid: []float64{-1, 0, 1}, Nodes: []decide.Node{
		{Actions: []int{0}, Lengths: []float64{1}, Variance: 1, Noise: 0.01},
		{Actions: []int{1}, Parents: []int{0}, Lengths: []float64{1, 0.3}, Variance: 1, Noise: 0.01}}}
	weights, rounds, reward, chance := decide.NewHedge(len(levels)), 4+r.times(56), 0.0, 0.0
	for round := range rounds {
		production, demand := levels[weights.Choose(random.Float64())], 0.5+0.3*random.Float64()
		y := outcome(production, demand)
		model.Actions, model.Outcomes, reward = append(model.Actions, []float64{production, demand}), append(model.Outcomes, y), reward+y[1]
		var instead [][]float64
		for _, level := range levels {
			instead, chance = append(instead, []float64{level, demand}), chance+outcome(level, demand)[1]/float64(len(levels))
		}
		if round < 4 {
			continue
		}
		bounds, err := model.Bounds(instead)
		if err != nil {
			return err
		}
		weights.Update(bounds, 0.5, 0)
	}
	r.say("mean reward of %d rounds %.2f, at random %.2f; weights of %v: %.2f", rounds, reward/float64(rounds), chance/float64(rounds), levels, weights)
	return nil
}
