package main

import (
	"math"
	"math/rand/v2"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat/distuv"

	"tributary/internal/research/decide"
	"tributary/internal/research/net"
	"tributary/tape"
)

// surco has the authors' settings for routes.
var surco = decide.SurCo{Lambda: 1000, Rate: 0.1, Steps: 30, Patience: 5}

// routes compares the three variants of SurCo with shortest paths, on new routes with uncertain travel times.
func routes(r *run) error {
	names := []string{"mean + deviation/2", "the best of five weights of the variance", "SurCo-zero", "SurCo-prior", "SurCo-hybrid"}
	return r.overSeeds("more arrivals in time than with the shortest mean time, per 10,000", names, func(r *run) ([]float64, error) {
		_, prior, err := r.train("surco", 200, 0.02, priorLoss)
		if err != nil {
			return nil, err
		}
		return onTime(prior, r.seed, r.times(200)), nil
	})
}

// onTime returns each method's gain in the chance of arriving in time, on routes that no job trains on.
func onTime(prior net.Weights, seed, tasks int) []float64 {
	means := make([]float64, 5)
	for i := range tasks {
		random := seeded(-seed, i)
		p := newRoute(random)
		late := func(costs []float64) float64 { cost, _ := p.Cost(p.Solve(costs)); return cost }
		weighted, logits := math.Inf(1), priorLogits(&net.Net{Weights: prior}, p)
		for _, weight := range []float64{-0.08, -0.04, 0, 0.04, 0.08} {
			weighted = min(weighted, late(floats.AddScaledTo(make([]float64, len(p.Mean)), p.Mean, weight, p.Variance)))
		}
		cautious := logits.Tape().Column(p.Variance).Sqrt().Scale(0.5).Add(logits.Tape().Column(p.Mean))
		_, zero := surco.Minimise(p, uniform(random, 1, len(p.Mean), -0.1, 0.1)[0])
		predicted := late(logits.Sigmoid().Data())
		_, hybrid := surco.Minimise(p, logits.Data())
		for j, cost := range []float64{late(cautious.Data()), weighted, zero, predicted, hybrid} {
			means[j] += 1e4 * (distuv.UnitNormal.CDF(-cost) - distuv.UnitNormal.CDF(-late(p.Mean))) / float64(tasks)
		}
	}
	return means
}

// newRoute draws the travel times of a 5×5 grid as the authors do, and a deadline within 10 % of the shortest mean time.
func newRoute(random *rand.Rand) *decide.Route {
	const side = 5
	p := &decide.Route{Nodes: side * side, To: side*side - 1}
	for node := range p.Nodes {
		for _, next := range []int{node + 1, node + side} {
			if next < p.Nodes && (next/side == node/side || next%side == node%side) {
				mean := 0.1 + 0.1*random.Float64()
				p.Edges, p.Mean, p.Variance = append(p.Edges, [2]int{node, next}), append(p.Mean, mean), append(p.Variance, (0.1+0.2*random.Float64())*(1-mean))
			}
		}
	}
	p.Deadline = (0.9 + 0.1*float64(random.IntN(3))) * floats.Dot(p.Mean, p.Solve(p.Mean))
	return p
}

// priorLogits is the network of SurCo-prior. It predicts the logit of each edge's surrogate cost from the edge's travel
// time and the route's slack.
func priorLogits(n *net.Net, p *decide.Route) tape.Value {
	slack, edges := p.Deadline/floats.Dot(p.Mean, p.Solve(p.Mean))-1, [][]float64{}
	for i, mean := range p.Mean {
		edges = append(edges, []float64{20*mean - 3, 12*p.Variance[i] - 2, 10 * slack})
	}
	return n.Linear("cost.", n.Linear("hidden.", n.Rows(edges...), 16).Tanh(), 1)
}

// priorLoss has the gradient of the true cost through the solver: the change of the solution when that cost's gradient
// is added to the surrogate costs.
func priorLoss(n *net.Net, random *rand.Rand) tape.Value {
	p := newRoute(random)
	costs := priorLogits(n, p).Sigmoid()
	y := p.Solve(costs.Data())
	_, moved := p.Cost(y)
	for i, c := range costs.Data() {
		moved[i] = max(0, c+surco.Lambda*moved[i])
	}
	return n.Rows(floats.SubTo(moved, p.Solve(moved), y)).Dot(costs)
}
