package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "geometric_median",
		Doc:     "the point of least summed distance to the gradients",
		Paper:   "Pillutla, Kakade and Harchaoui, Robust Aggregation for Federated Learning, IEEE TSP 2022, arXiv:1912.13445",
		Formula: "The point of least Σ ‖gᵢ − z‖, by iterations of Weiszfeld's method from 0, with distances below nu counted as that (Pillutla, Kakade and Harchaoui, arXiv:1912.13445). z stays a combination of the gradients, so no iteration moves a vector.",
		Notes: []string{
			"Assumes a majority of honest mass, and nu well below the distances between honest ranks.",
			"By examples the distance to gᵢ counts by its mass.",
			"Not against up to half of the mass that agrees on a wrong vector of ordinary length: it moves the centre by as much as honest ranks differ.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			{Name: "nu", Default: 0.1, Min: 1e-30, Max: math.Inf(1), Doc: "distances below count as this"},
			{Name: "iterations", Default: 3.0, Min: 1, Max: 1000, Doc: "of Weiszfeld's method"},
		},
		New: func(v Values) (Solver, error) {
			rounds, err := v.count("geometric_median", "iterations")
			return &solver{Spec{Name: "geometric_median", By: v.By, Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				geometricMedian(k, v.Float("nu"), rounds)
			}}, err
		},
	})
}

// geometricMedian starts at z = 0 and repeats
//
//	z ← Σ bᵢ·gᵢ / Σ bᵢ  with bᵢ = wᵢ/max(nu, ‖gᵢ − z‖)
//
// on the weights of z.
func geometricMedian(k *Step, nu float64, rounds int) {
	g := k.gram()
	for range rounds {
		part := gaps(g, k.Weights[:k.M])
		for i, square := range part {
			part[i] = 1 / max(nu, math.Sqrt(square))
		}
		clear(k.Weights)
		if k.meanOf(part); k.Idle {
			return
		}
	}
}

// gaps are the squared distances ‖gᵢ − Σ cⱼ·gⱼ‖² from the Gram matrix g. Distances of
// pairs would give them too, and more exactly where all vectors are much alike; but
// one of length 10³⁰ with a weight of 10⁻³⁰ would drown all others in rounding errors.
func gaps(g solve.Matrix, c []float64) []float64 {
	squares := g.Times(c)
	own := solve.Dot(c, squares)
	for i, along := range squares {
		squares[i] = max(0, g[i][i]-float64(2*along)+own)
	}
	return squares
}
