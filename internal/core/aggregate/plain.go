package aggregate

import (
	"math"

	"tributary/internal/base/portable"
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "sum",
		Doc:     "the sum",
		Formula: aboutSum.formula,
		Notes:   aboutSum.notes,
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "sum", Fold: FoldByMeta}, func(k *Step) {
				for i := range k.M {
					k.Weights[i] = 1
				}
			}}, nil
		},
	})
	Register(Def{
		Name:    "constant",
		Doc:     "each gradient times a fixed weight",
		Formula: aboutSum.formula,
		Notes:   aboutSum.notes,
		Hypers:  []optim.Hyper{{Name: "weights", Default: optim.List(nil), Min: math.Inf(-1), Max: math.Inf(1), Doc: "one per rank; empty: 1 each"}},
		New: func(v Values) (Solver, error) {
			weights, err := v.byRank("constant", "weights")
			return &solver{Spec{Name: "constant", Fold: FoldByMeta}, func(k *Step) {
				for i := range k.M {
					k.Weights[i] = ofRank(weights, k.Rows[i].Rank, 1)
					k.Own[i] = k.Weights[i]
				}
			}}, err
		},
	})
	Register(Def{
		Name:    "random",
		Doc:     "the mean with new random weights in every step, the softmax of normal draws",
		Paper:   "Lin et al., Reasonable Effectiveness of Random Weighting, TMLR 2022, arXiv:2111.10603",
		Formula: aboutSum.formula,
		Notes:   aboutSum.notes,
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "random", Once: true}, func(k *Step) {
				draws := make([]float64, k.M)
				for i := range draws {
					draws[i] = k.Key.WithString("weight").Normal(uint64(k.Rows[i].Rank))
				}
				copy(k.Weights, softmax(draws))
			}}, nil
		},
	})
}

// softmax is exp(xᵢ)/Σ exp(xⱼ).
func softmax(x []float64) []float64 {
	top := math.Inf(-1)
	for _, v := range x {
		top = max(top, v)
	}
	y := make([]float64, len(x))
	for i, v := range x {
		y[i] = portable.Exp(v - top)
	}
	sum := solve.Sum(y)
	for i := range y {
		y[i] /= sum
	}
	return y
}

// aboutSum documents the rules sum, constant and random.
var aboutSum = about{
	"Σ gᵢ, Σ wᵢ·gᵢ with fixed weights, and the mean with weights drawn per step, the softmax of normal draws (Lin et al., arXiv:2111.10603), a baseline that is hard to beat.",
	[]string{
		"Assumes as mean. The length of a sum grows with the number of ranks, also with that of a single step.",
		"Not against a single wrong rank.",
	},
}
