package aggregate

import (
	"math"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "graddrop",
		Doc:     "sums either the positive or the negative entries of each coordinate, chosen at random in proportion to their magnitude",
		Paper:   "Chen et al., Just Pick a Sign, NeurIPS 2020, arXiv:2010.06808",
		Formula: "In every coordinate either the positive or the negative entries are kept and summed: the positive ones if (1 + Σx/Σ|x|)/2 is above a uniform draw (Chen et al., arXiv:2010.06808, algorithm 1). Draws go by the number of the parameter, so shards do not change them. leak keeps a part of a rank always.",
		Notes: []string{
			"Assumes many steps: one step is noisy. It is a sum.",
			"Not against outliers: a large entry wins the draw and the sum.",
			"Differs: A sum, as in the algorithm; some libraries average.",
		},
		Hypers: []optim.Hyper{
			{Name: "leak", Default: optim.List(nil), Max: 1, Doc: "the part of each rank that is never dropped, a number per rank; empty: nothing"},
		},
		New32: newGradDrop[float32],
		New64: newGradDrop[float64],
	})
}

// gradDrop keeps entry x of a coordinate if x > 0 and P > U, or x < 0 and P < U, with
// the purity P = (1 + Σx/Σ|x|)/2 and the coordinate's draw U.
type gradDrop[T optim.Float] struct {
	spec Spec
	leak optim.List
}

func newGradDrop[T optim.Float](v Values) (Rule[T], error) {
	leak, err := v.byRank("graddrop", "leak")
	return &gradDrop[T]{Spec{Name: "graddrop", Combines: true, Draws: true, Coef: func(rows int) int { return rows }}, leak}, err
}

// Spec returns the description of the aggregation rule.
func (r *gradDrop[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. The weights are for losses only.
func (r *gradDrop[T]) Solve(k *Step) {
	k.average()
	for i := range k.Coef {
		k.Coef[i] = ofRank(r.leak, k.Rows[i].Rank, 0)
	}
}

// Combine writes the sum of the rows to s.Out, keeping in each coordinate the values of one randomly drawn sign. The
// other values count only with their row's leak factor, k.Coef[i].
func (r *gradDrop[T]) Combine(k *Step, s *Span[T]) {
	for j := range s.Out {
		sum, size := 0.0, 0.0
		for _, x := range s.Rows {
			sum += float64(x[j])
			size += math.Abs(float64(x[j]))
		}
		purity := (1 + sum/size) / 2 // NaN if all are zero: nothing is kept
		out := 0.0
		for i, x := range s.Rows {
			v := float64(x[j])
			if v > 0 && purity > s.Draws[j] || v < 0 && purity < s.Draws[j] {
				out += v
			} else {
				out += float64(k.Coef[i] * v)
			}
		}
		s.Out[j] = T(out)
	}
}
