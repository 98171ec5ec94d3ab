package aggregate

import (
	"math"
	"slices"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "norm_clipping",
		Doc:     "the mean of the gradients, each clipped to a given norm",
		Paper:   "Sun et al., Can You Really Backdoor Federated Learning?, 2019, arXiv:1911.07963",
		Formula: aboutNormClipping.formula,
		Notes:   aboutNormClipping.notes,
		By:      ByUniform,
		Hypers:  []optim.Hyper{{Name: "c", Default: 2.0, Max: math.Inf(1), Doc: "the greatest norm"}},
		New: func(v Values) (Solver, error) {
			c := v.Float("c")
			return &solver{Spec{Name: "norm_clipping", By: v.By, Passes: []Pass{{Sums: Norms}}, Fold: FoldByNorm, Shortens: true}, func(k *Step) {
				clipMean(k, c)
			}}, nil
		},
	})
	Register(Def{
		Name:    "arc",
		Doc:     "the mean after the 2f·(m−f)/m largest gradients are clipped to the next largest norm",
		Paper:   "Allouah et al., Adaptive Gradient Clipping for Robust Federated Learning, ICLR 2025, arXiv:2405.14432",
		Formula: aboutNormClipping.formula,
		Notes:   aboutNormClipping.notes,
		By:      ByUniform,
		Hypers:  []optim.Hyper{faulty(1)},
		New: func(v Values) (Solver, error) {
			f, err := v.tolerated("arc", func(f int) int { return 2*f + 1 })
			return &solver{Spec{Name: "arc", By: v.By, Passes: []Pass{{Sums: Norms}}}, func(k *Step) {
				norms := slices.Clone(k.Sums[0][:k.M])
				slices.Sort(norms)
				longest := min(2*f*max(0, k.M-f)/k.M, k.M-1)
				clipMean(k, math.Sqrt(norms[k.M-1-longest]))
			}}, err
		},
	})
}

// clipMean makes the weights those of the mean of the contributions, each shortened
// to norm c.
func clipMean(k *Step, c float64) {
	if k.average(); k.Idle {
		return
	}
	k.Reach = c
	for i := range k.M {
		if norm := math.Sqrt(k.Sums[0][i]); norm > c {
			k.Weights[i] = float64(k.Weights[i] * (c / norm))
			k.Own[i] = float64(k.Own[i] * (c / norm))
		}
	}
}

// aboutNormClipping documents the rules norm_clipping and arc.
var aboutNormClipping = about{
	"The mean, with gradients longer than c shortened to it (Sun et al., arXiv:1911.07963). arc finds c: the 2f·(m − f)/m longest are shortened to the norm of the next (Allouah et al., arXiv:2405.14432).",
	[]string{
		"Assumes that what is wrong is long.",
		"By examples a mean by mass; norms are compared without it.",
		"Not against wrong directions. Put it before a rule that sees those.",
	},
}
