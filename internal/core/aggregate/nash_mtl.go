package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "nash_mtl",
		Doc:     "the Nash bargaining solution: the direction whose gains have the greatest product",
		Paper:   "Navon et al., Multi-Task Learning as a Bargaining Game, ICML 2022, arXiv:2202.01017",
		Formula: "The α > 0 with (G·α)ᵢ = 1/αᵢ, at which the product of all gains gᵢ·x is greatest (Navon et al., arXiv:2202.01017, claim 3.1), scaled down to max_norm.",
		Notes: []string{
			"Assumes that gradients are independent. It does not see how long they are. Where there is no bargain, as with a zero or with opposites, weights stay those of the step before, 1 at first.",
			"Not against a rank that sends noise: it gains as much as all others.",
			"Differs: Solves for the bargain itself; the authors' code approaches it in up to 20 rounds and stops at a thousandth. Where there is none, both keep the previous weights.",
		},
		Hypers: []optim.Hyper{
			{Name: "max_norm", Default: 1.0, Max: math.Inf(1), Doc: "the result is scaled down to this norm; 0: never, it is √m"},
			{Name: "update_every", Default: 1.0, Min: 1, Max: 1e9, Doc: "steps from one bargain to the next; between them the weights stay"},
		},
		New: func(v Values) (Solver, error) {
			every, err := v.count("nash_mtl", "update_every")
			return &solver{Spec{Name: "nash_mtl", Passes: []Pass{{Sums: Dots}}, State: v.Ranks}, func(k *Step) {
				nash(k, v.Float("max_norm"), uint64(every))
			}}, err
		},
	})
}

// nash solves (G·α)ᵢ = 1/αᵢ. Where there is no solution, since a contribution is zero
// or some cancel, each rank keeps its weight of before, 1 at first. The state has
// them by rank, with 0 for none.
func nash(k *Step, top float64, every uint64) {
	g := k.gram()
	for i := range k.M {
		k.Weights[i] = 1
		if rank := k.Rows[i].Rank; rank < len(k.State) && k.State[rank] > 0 {
			k.Weights[i] = k.State[rank]
		}
	}
	if (k.T-1)%every == 0 {
		if alpha, ok := solve.Balance(g); ok {
			copy(k.Weights, alpha)
		}
	}
	for i := range k.M {
		if rank := k.Rows[i].Rank; rank < len(k.Next) {
			k.Next[rank] = k.Weights[i]
		}
	}
	if norm := math.Sqrt(g.Quad(k.Weights[:k.M])); top > 0 && norm > top {
		for i := range k.M {
			k.Weights[i] = float64(k.Weights[i] * (top / norm))
		}
	}
}
