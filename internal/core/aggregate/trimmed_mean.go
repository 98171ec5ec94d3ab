package aggregate

import (
	"math"

	"tributary/internal/base/vec"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "trimmed_mean",
		Doc:     "the mean of every coordinate without its greatest and least values",
		Paper:   "Yin et al., ICML 2018, arXiv:1803.01498",
		Formula: "The mean of every coordinate without its f greatest and f least values, or without a fraction on each side (the same paper, definition 2).",
		Notes: []string{
			"Assumes m ≥ 2f + 1.",
			"By examples the mass of f average gradients goes on each side, the last one in part; the rest weighs by mass.",
			"Not against errors within the range of honest values.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			{Name: "f", Default: 1.0, Max: 1e6, Doc: "values to leave out on each side: as many gradients may be anything at all"},
			{Name: "fraction", Default: 0.0, Max: 0.5, Doc: "if above 0: leave out this part of them, rounded down, instead of f"},
		},
		New32: newTrimmedMean[float32],
		New64: newTrimmedMean[float64],
	})
}

// trimmedMean leaves f values out on each side. By examples it leaves out the mass
// of f average contributions on each side, the last one in part, and weighs the
// rest by mass. Where fewer than 2f+1 contribute, what is left out is less.
type trimmedMean[T optim.Float] struct {
	spec     Spec
	f        int
	fraction float64
	columns[T]
}

func newTrimmedMean[T optim.Float](v Values) (Rule[T], error) {
	r := &trimmedMean[T]{spec: Spec{Name: "trimmed_mean", By: v.By, Combines: true, Values: true}, fraction: v.Float("fraction")}
	if r.fraction > 0 {
		return r, nil
	}
	var err error
	r.f, err = v.tolerated("trimmed_mean", func(f int) int { return 2*f + 1 })
	return r, err
}

// Spec returns the description of the aggregation rule.
func (r *trimmedMean[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. The weights are for losses only.
func (*trimmedMean[T]) Solve(k *Step) { k.average() }

// trim is how many of m values are left out on each side.
func (r *trimmedMean[T]) trim(m int) int {
	f := r.f
	if r.fraction > 0 {
		f = int(math.Floor(float64(r.fraction * float64(m))))
	}
	return min(f, (m-1)/2)
}

// Combine writes to s.Out the per-coordinate mean of the rows without the largest and smallest values. If the weights
// differ, it trims and averages by weight.
func (r *trimmedMean[T]) Combine(k *Step, s *Span[T]) {
	f := r.trim(k.M)
	if !k.even() {
		r.weighed(k, s, func(column []entry) float64 { return trimmed(column, float64(f)/float64(k.M)) })
		return
	}
	weights := make([]float64, 0, 64)
	for range k.M - 2*f {
		weights = append(weights, 1/float64(k.M-2*f))
	}
	r.sorted(k, s, func(at int, sorted [][]T) {
		rest := sorted[f : len(sorted)-f]
		vec.Combine(s.Out[at:][:len(rest[0])], rest, weights)
	})
}

// trimmed is the mean of a column without the given part of its mass on each side.
func trimmed(column []entry, part float64) float64 {
	total := massOf(column)
	cut := float64(part * total)
	sum, below := 0.0, 0.0
	for _, e := range column {
		// What of the entry lies between cut and total − cut.
		in := min(below+e.mass, total-cut) - max(below, cut)
		if below += e.mass; in > 0 {
			sum += float64(in * e.x)
		}
	}
	return sum / (total - float64(2*cut))
}
