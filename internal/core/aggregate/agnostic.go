package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "agnostic",
		Doc:     "the mean for the worst mixture of the ranks' data: the weights follow projected gradient ascent on the losses",
		Paper:   "Mohri, Sivek and Suresh, Agnostic Federated Learning, ICML 2019, arXiv:1902.00146",
		Formula: "Weights λ climb along the losses and stay a mixture: λ ← the point of the simplex nearest to λ + step_size·loss (Mohri, Sivek and Suresh, arXiv:1902.00146). It weighs by the λ before the step, in parts of those present.",
		Notes: []string{
			"Assumes losses of a size that goes with step_size.",
			"Not against a rank that reports a high loss.",
		},
		Hypers: []optim.Hyper{
			{Name: "step_size", Default: 0.1, Max: math.Inf(1), Doc: "of the ascent"},
		},
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "agnostic", NeedsLoss: true, State: v.Ranks, Fold: FoldByMeta}, func(k *Step) { agnostic(k, v.Float("step_size")) }}, nil
		},
	})
}

// agnostic weighs by λ, in parts of the λ that are present, and then moves λ to
// the mixture nearest to λ + step·loss. Losses of absent ranks count as 0. The state
// is λ, or zeros for 1/n each.
func agnostic(k *Step, step float64) {
	lambda := k.Next
	if solve.Sum(lambda) == 0 {
		for i := range lambda {
			lambda[i] = 1 / float64(len(lambda))
		}
	}
	present := 0.0
	for i := range k.M {
		k.Weights[i] = lambda[k.Rows[i].Rank]
		k.Own[i] = k.Weights[i]
		present += k.Weights[i]
	}
	for i := range k.M {
		if present > 0 {
			k.Weights[i] /= present
		}
		lambda[k.Rows[i].Rank] += float64(step * k.Rows[i].Loss)
	}
	copy(lambda, solve.ProjectSimplex(lambda))
}
