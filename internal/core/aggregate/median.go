package aggregate

import (
	"tributary/internal/base/vec"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "median",
		Doc:     "the median of every coordinate",
		Paper:   "Yin et al., ICML 2018, arXiv:1803.01498",
		Formula: "The median of every coordinate; of an even number the mean of the two in the middle (Yin et al., arXiv:1803.01498, definition 1).",
		Notes: []string{
			"Assumes m ≥ 2f + 1 and distributions of entries that are about symmetric. Sparse or skewed gradients are biased towards 0.",
			"By examples the weighted median: where half of the mass is reached.",
			"Not against many ranks that are each a little wrong in the same direction. It needs the whole mass of a coordinate: ranks with different data lose theirs.",
		},
		By:    ByUniform,
		New32: newMedian[float32],
		New64: newMedian[float64],
	})
}

// median is the median of every coordinate, of an even number the mean of the two
// in the middle. By examples it is the weighted median, see [middle].
type median[T optim.Float] struct {
	spec Spec
	columns[T]
}

func newMedian[T optim.Float](v Values) (Rule[T], error) {
	return &median[T]{spec: Spec{Name: "median", By: v.By, Combines: true, Values: true}}, nil
}

// Spec returns the description of the aggregation rule.
func (r *median[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. The weights are for losses only.
func (*median[T]) Solve(k *Step) { k.average() }

// Combine writes the per-coordinate median of the rows to s.Out, or the weighted median if the weights differ.
func (r *median[T]) Combine(k *Step, s *Span[T]) {
	if !k.even() {
		r.weighed(k, s, middle)
		return
	}
	r.sorted(k, s, func(at int, sorted [][]T) {
		lower, upper := sorted[(len(sorted)-1)/2], sorted[len(sorted)/2]
		out := s.Out[at:][:len(lower)]
		if len(sorted)%2 == 1 {
			copy(out, lower)
			return
		}
		vec.Axpby(out, 0.5, lower, 0.5, upper)
	})
}
