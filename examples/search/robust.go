package main

import (
	"math/rand/v2"
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/search/decide"
	"tributary/tape"
	"tributary/tape/net"
)

const items = 4

// knapsack draws a problem with some scenarios.
func knapsack(random *rand.Rand, scenarios int) (*decide.Knapsack, [][]float64) {
	x := uniform(random, 3, items, 0.2, 1)
	k := &decide.Knapsack{Weight: x[0], Repair: x[1], Profit: x[2], Capacity: floats.Sum(x[0]) * 0.7, Budget: 1.5}
	for _, profit := range k.Profit {
		k.Degradation, k.Outsourcing = append(k.Degradation, 2*profit*random.Float64()), append(k.Outsourcing, profit*(1.1+0.4*random.Float64()))
	}
	pool := uniform(random, scenarios, items, 0, 1)
	for _, s := range pool {
		floats.Scale(min(1, k.Budget/floats.Sum(s)), s)
	}
	return k, pool
}

// robust trains a network on second stages that workers solve, and lets it name the worst scenarios.
func robust(r *run) error {
	low, high := make([]float64, 7), []float64{1, 1, 1, 2, 1.5, 1, 3}
	predict := func(n *net.Net, k *decide.Knapsack, x, scenario []float64) tape.Value {
		return decide.SetEncoder{Embed: [2]int{16, 8}, Post: [2]int{8, 8}, Hidden: 16}.Predict(n, k.Items(x, low, high), k.Items(scenario, low, high))
	}
	_, weights, err := r.train("neur2ro", 600, 0.01, func(n *net.Net, random *rand.Rand) tape.Value {
		sum := n.Number(0)
		for range 4 {
			k, pool := knapsack(random, 1)
			x := k.Choices()[random.IntN(1<<items)]
			miss := predict(n, k, x, pool[0]).Plus(-k.Second(x, pool[0]))
			sum = sum.Add(miss.Mul(miss))
		}
		return sum
	})
	if err != nil {
		return err
	}
	var learned, nominal, optimum float64
	for i := range r.times(30) {
		k, pool := knapsack(seeded(0, i), 20)
		var costs []float64
		for _, x := range k.Choices() {
			worst, err := k.Worst(x)
			if err != nil {
				return err
			}
			costs = append(costs, k.First(x)+worst)
		}
		last := func(rounds [][]float64) float64 {
			return costs[slices.IndexFunc(k.Choices(), func(x []float64) bool { return slices.Equal(x, rounds[len(rounds)-1]) })]
		}
		n := &net.Net{Weights: weights}
		learned += last(k.Robust(pool, 1e-3, func(x, scenario []float64) float64 { return predict(n, k, x, scenario).Float() }))
		nominal, optimum = nominal+last(k.Robust([][]float64{make([]float64, items)}, 0, k.Second)), optimum+slices.Min(costs)
	}
	r.say("worst-case profit, as a share of the optimum: %.1f %%; ignoring uncertainty: %.1f %%", 100*learned/optimum, 100*nominal/optimum)
	return nil
}
