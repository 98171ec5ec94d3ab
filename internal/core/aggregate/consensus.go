package aggregate

import (
	"math"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "consensus",
		Doc:     "a weighted mean in which gradients with a low loss weigh most",
		Paper:   "Pinnau, Totzeck, Tse and Martin, A consensus-based model for global optimization, M3AS 2017, arXiv:1604.05648",
		Formula: "Σ wᵢ·gᵢ/Σ wᵢ with wᵢ = exp(−alpha·lossᵢ).",
		Notes: []string{
			"Assumes ranks that report losses of the same examples, as those of estimate: consensus do loss is a soft minimum: the result is then the consensus of all their particles, however they are spread over ranks. alpha is that of the estimate.",
			"Not against a rank that reports too low a loss.",
		},
		Hypers: []optim.Hyper{{Name: "alpha", Default: 50.0, Min: 0, Max: 1e15, Doc: "how much the better ones weigh"}},
		New: func(v Values) (Solver, error) {
			alpha := v.Float("alpha")
			return &solver{Spec{Name: "consensus", NeedsLoss: true, Once: true}, func(k *Step) {
				x := make([]float64, k.M)
				for i := range x {
					if x[i] = float64(-alpha * k.Rows[i].Loss); math.IsNaN(x[i]) {
						x[i] = math.Inf(-1)
					}
				}
				copy(k.Weights, softmax(x))
			}}, nil
		},
	})
}
