package aggregate

import (
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "monna",
		Doc:     "the mean of a trusted rank's gradient and those nearest to it, all but f",
		Paper:   "Farhadkhani et al., Robust Collaborative Learning with Linear Gradient Overhead, ICML 2023, arXiv:2209.10931",
		Formula: "The mean of a trusted rank's gradient and the m − f − 1 nearest to it (Farhadkhani et al., arXiv:2209.10931).",
		Notes: []string{
			"Assumes that the rank named in trusted is honest. Its gradient enters the mean, and a step waits for it.",
			"By examples as nnm; the trusted one weighs as an average one.",
			"Not against a trusted rank with unusual data, which then chooses its like.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			faulty(1),
			{Name: "trusted", Default: 0.0, Max: 1e9, Doc: "the rank that is trusted; its gradient enters the mean"},
		},
		New: func(v Values) (Solver, error) {
			f, err := v.tolerated("monna", func(f int) int { return 2*f + 1 })
			if err != nil {
				return nil, err
			}
			trusted, err := v.rank("monna", "trusted")
			return &solver{Spec{Name: "monna", By: v.By, Passes: []Pass{{Sums: Distances}}, Named: []Named{trusted}}, func(k *Step) {
				distances := make([]float64, k.M)
				for i := range distances {
					distances[i] = Triangle(k.Sums[0]).At(k.M, i)
				}
				own := solve.Sum(k.Mass) / float64(k.M) // it weighs as an average one
				part, total := k.take(order(distances), max(0, k.M-f)), own
				for i, p := range part {
					total += float64(p * k.Mass[i])
				}
				if k.Idle = !(total > 0); k.Idle {
					return
				}
				for i, p := range part {
					k.Weights[i] = p * k.Mass[i] / total
				}
				k.Weights[k.M] = own / total
			}}, err
		},
	})
}
