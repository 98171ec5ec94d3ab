package decide

import (
	"math"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/adam"
)

// Combinatorial is an optimisation problem over 0/1 vectors with a non-linear cost.
type Combinatorial interface {
	// Solve returns the cheapest solution under the given non-negative linear costs, or nil if there is no solution.
	Solve(costs []float64) []float64
	// Cost returns the true, non-linear cost of the solution y and its gradient.
	Cost(y []float64) (cost float64, grad []float64)
}

// SurCo learns linear surrogate costs whose cheapest solution also has a low true cost.
//
// Ferber et al., "SurCo", ICML 2023, arXiv:2210.12547 (SurCo-zero).
type SurCo struct {
	Lambda, Rate float64
	Steps        int
	Patience     int // stop after more than this many steps without a better solution
}

// Minimise runs SurCo on p and returns the best solution that it finds, with its true cost. w holds the logits of the
// initial surrogate costs and is updated in place.
func (s SurCo) Minimise(p Combinatorial, w []float64) (best []float64, least float64) {
	steps, costs := adam.Steps(len(w), 0.9), make([]float64, len(w))
	least = math.Inf(1)
	for step, found := 0, 0; step < s.Steps && step-found <= s.Patience+1; step++ {
		for i := range w {
			costs[i] = 1 / (1 + math.Exp(-w[i]))
		}
		y := p.Solve(costs)
		if y == nil {
			break
		}
		cost, g := p.Cost(y)
		if cost < least {
			best, least, found = y, cost, step
		}
		for i := range g {
			g[i] = max(0, costs[i]+s.Lambda*g[i])
		}
		for i, other := range p.Solve(g) {
			g[i] = (other - y[i]) * costs[i] * (1 - costs[i])
		}
		floats.AddScaled(w, s.Rate, steps(g))
	}
	return best, least
}

// Route is the problem of finding the path from node From to node To that most likely arrives before Deadline, when the
// travel time of each edge is normally distributed.
type Route struct {
	Nodes, From, To int
	Edges           [][2]int // undirected
	Mean, Variance  []float64
	Deadline        float64
}

// Solve implements [Combinatorial]. It finds the shortest path with the Bellman-Ford algorithm.
func (r *Route) Solve(costs []float64) []float64 {
	far, via := map[int]float64{r.From: 0}, make([]int, r.Nodes)
	for range r.Nodes {
		for i, e := range r.Edges {
			for side, to := range e {
				from, reached := far[e[1-side]]
				if old, known := far[to]; reached && (!known || from+costs[i] < old) {
					far[to], via[to] = from+costs[i], i
				}
			}
		}
	}
	if _, reached := far[r.To]; !reached {
		return nil
	}
	y := make([]float64, len(costs))
	for at := r.To; at != r.From; at = r.Edges[via[at]][0] + r.Edges[via[at]][1] - at {
		y[via[at]] = 1
	}
	return y
}

// Cost implements [Combinatorial]. It returns by how many standard deviations the mean travel time of the path y
// exceeds the deadline, and the gradient.
func (r *Route) Cost(y []float64) (float64, []float64) {
	variance, grad := floats.Dot(r.Variance, y), make([]float64, len(y))
	late := (floats.Dot(r.Mean, y) - r.Deadline) / math.Sqrt(variance)
	for i := range grad {
		grad[i] = r.Mean[i]/math.Sqrt(variance) - late*r.Variance[i]/(2*variance)
	}
	return late, grad
}
