package aggregate

import (
	"math"
	"slices"
)

func init() {
	Register(Def{
		Name: "middle_norm",
		Doc:  "the mean of the contributions, none longer than the one of middle length",
		By:   ByUniform,
		New: func(v Values) (Solver, error) {
			return &middleNorm{Spec{Name: "middle_norm", By: v.By, Passes: []Pass{{Sums: Norms}}}}, nil
		},
	})
}

type middleNorm struct{ spec Spec }

func (r *middleNorm) Spec() *Spec { return &r.spec }

// Solve finds the weights from the squared norms, which the shards have summed.
func (r *middleNorm) Solve(k *Step) {
	squares := slices.Clone(k.Sums[0])
	slices.Sort(squares)
	middle := squares[k.M/2]
	for i := range k.M {
		k.Weights[i] = 1 / float64(k.M)
		if square := k.Sums[0][i]; square > middle {
			k.Weights[i] /= math.Sqrt(square / middle)
		}
	}
}
