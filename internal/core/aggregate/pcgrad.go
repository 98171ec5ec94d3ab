package aggregate

import "tributary/internal/base/solve"

func init() {
	Register(Def{
		Name:    "pcgrad",
		Doc:     "the sum of the gradients, each after its conflicts with the others are projected out in random order",
		Paper:   "Yu et al., Gradient Surgery, NeurIPS 2020, arXiv:2001.06782",
		Formula: "From each gᵢ, what points against the others is taken away, gᵢ ← gᵢ − (gᵢ·gⱼ)/(gⱼ·gⱼ)·gⱼ where gᵢ·gⱼ < 0, one after the other in an order drawn per step; the result is their sum (Yu et al., arXiv:2001.06782, algorithm 1).",
		Notes: []string{
			"Assumes few objectives. It is a sum: with m ranks the learning rate is m times that of a mean.",
			"Not against three or more that conflict: the sum may still harm one.",
			"Differs: A sum, as in the algorithm; some libraries average.",
		},
		New: func(v Values) (Solver, error) {
			return newPCGrad(func(k *Step, i int) []int {
				p := make([]int, k.M)
				k.Key.WithString("order").With(uint64(k.Rows[i].Rank)).Perm(p)
				return p
			}), nil
		},
	})
}

// newPCGrad makes the rule with a way to draw the order in which contribution i
// meets the others; itself it passes over.
func newPCGrad(draw func(k *Step, i int) []int) Solver {
	return &solver{Spec{Name: "pcgrad", Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
		g := k.gram()
		for i := range k.M {
			c := make([]float64, k.M)
			c[i] = 1
			for _, j := range draw(k, i) {
				if p := solve.Dot(g[j], c); j != i && p < 0 {
					c[j] -= p / g[j][j]
				}
			}
			for j, w := range c {
				k.Weights[j] += w
			}
		}
	}}
}
