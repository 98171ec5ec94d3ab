package aggregate

import (
	"math"

	"tributary/internal/base/solve"
)

func init() {
	Register(Def{
		Name:    "imtl_g",
		Doc:     "the combination with an equal projection onto every gradient",
		Paper:   "Liu et al., Towards Impartial Multi-task Learning, ICLR 2021",
		Formula: "The combination that is equally long along every gᵢ: G·v = ‖gᵢ‖, w = v/Σv (Liu et al., ICLR 2021, with a pseudo-inverse).",
		Notes: []string{
			"Assumes independent gradients. Weights may be negative, and the rule jumps where gradients become dependent.",
			"Not against opposites, near which weights have no bound.",
		},
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "imtl_g", Passes: []Pass{{Sums: Dots}}}, imtlG}, nil
		},
	})
}

// imtlG solves G·v = ‖gᵢ‖, in the least-squares sense where contributions depend on
// each other, and scales v to the sum 1; a sum of 0 gives 0.
func imtlG(k *Step) {
	g := k.gram()
	lengths := make([]float64, k.M)
	for i := range lengths {
		lengths[i] = math.Sqrt(g[i][i])
	}
	v := solve.PseudoInverse(g, lengths, float64(float64(k.M)*0x1p-52))
	if sum := solve.Sum(v); math.Abs(sum) >= 1e-12 {
		for i, x := range v {
			k.Weights[i] = x / sum
		}
	}
}
