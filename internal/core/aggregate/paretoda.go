package aggregate

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "paretoda",
		Doc:     "the weighted mean that agrees best with a validation rank's gradient, constrained by the gradients that conflict with it",
		Paper:   "Lv et al., Pareto Domain Adaptation, NeurIPS 2021, arXiv:2112.04137",
		Formula: "The mean with weights on the simplex that goes most along the gradient of a validation loss and does not harm the gradients that work against it, by a linear program. Once that loss is below eps, the other ranks come first (Lv et al., arXiv:2112.04137). The authors multiply by m.",
		Notes: []string{
			"Assumes that the rank named in validation has examples of the domain that counts. If nothing satisfies all conditions it is the mean.",
			"Not against a validation rank with few or wrong examples. A program has corners: weights jump.",
			"Differs: The weights have the sum 1; the authors multiply by the number of objectives.",
		},
		Hypers: []optim.Hyper{
			{Name: "validation", Default: 0.0, Max: 1e9, Doc: "the rank that takes the gradient of the validation loss"},
			{Name: "eps", Default: 1e-3, Max: math.Inf(1), Doc: "below this validation loss the other ranks come first, and the step only must not raise that loss"},
		},
		New: func(v Values) (Solver, error) {
			validation, err := v.rank("paretoda", "validation")
			return &solver{Spec{Name: "paretoda", NeedsNamedLoss: true, Passes: []Pass{{Sums: Dots}}, Named: []Named{validation}}, func(k *Step) {
				g, a := k.gram(), make([]float64, k.M)
				for i := range a {
					a[i] = Triangle(k.Sums[0]).At(k.M, i)
				}
				if w, ok := paretoDA(g, a, k.Rows[k.M].Loss > v.Float("eps")); ok {
					copy(k.Weights, w)
				} else {
					k.average()
				}
			}}, err
		},
	})
}

// paretoDA returns the w on the simplex that, with a the products of the
// contributions with the validation gradient, maximises
//
//	serve:     a·w with (G·w)ⱼ ≥ 0 for the j with the greatest aⱼ, (G·w)ⱼ ≥ aⱼ where aⱼ ≤ 0;
//	           if no aⱼ is above 0, with G·w ≥ 0
//	otherwise: Σ(G·w)ⱼ with G·w ≥ 0 and a·w ≥ min(0, max aⱼ)
//
// ok is false if no w satisfies the conditions.
func paretoDA(g solve.Matrix, a []float64, serve bool) (w []float64, ok bool) {
	m := len(a)
	top := slices.Max(a)
	// Rows of conditions x·w ≤ b. The sum of w is 1 by two of them.
	ones := make([]float64, m)
	for i := range ones {
		ones[i] = 1
	}
	rows, b := [][]float64{ones, negative(ones)}, []float64{1, -1}
	least := func(x []float64, l float64) { rows, b = append(rows, negative(x)), append(b, -l) }
	aim := a
	if !serve {
		aim = g.Times(ones)
		least(a, min(0, top))
	}
	for j := range g {
		switch {
		case !serve || top <= 0 || a[j] == top:
			least(g[j], 0)
		case a[j] <= 0:
			least(g[j], a[j])
		}
	}
	// The scale of the aim is of no matter to the optimum.
	scale := 0.0
	for _, x := range aim {
		scale = max(scale, math.Abs(x))
	}
	if scale > 0 {
		aim = slices.Clone(aim)
		for i := range aim {
			aim[i] /= scale
		}
	}
	return solve.Maximize(aim, rows, b)
}

func negative(x []float64) []float64 {
	y := make([]float64, len(x))
	for i, v := range x {
		y[i] = -v
	}
	return y
}
