package client

import (
	"slices"

	"tributary/internal/core/aggregate"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// bundleSum takes the mean of a bundle, or of a part of it, in one role. It gives the bits that a shard gets from the
// single ranks.
type bundleSum struct {
	values  map[int][]float32 // by rank: the span that is being averaged
	weights aggregate.Bundles // Within has one element.
	rows    [][]float32
	parts   [][]float32 // each part's mean of one span
}

// newSum prepares the mean of the members.
func (b bundle) newSum(p *plan.Worker, in scope) *bundleSum {
	s := &bundleSum{values: make(map[int][]float32, len(b))}
	metas := make([]aggregate.Meta, len(b))
	for j, x := range b {
		metas[j] = aggregate.Meta{Rank: x.Rank, Examples: x.Examples}
	}
	if in == onePart || p.BundleParts <= 1 {
		s.weights.Weigh(p.WeighBy, p.Bundle, metas)
		return s
	}
	s.weights.WeighInParts(p.WeighBy, p.Bundle, p.BundleParts, metas)
	s.parts = make([][]float32, len(s.weights.Parts[0].Within))
	return s
}

// set gives the next span of a rank's values.
func (s *bundleSum) set(rank int, span []float32) { s.values[rank] = span }

// take writes the mean of the ranks' spans, which lie in tensor t, to out.
func (s *bundleSum) take(t *layout.Tensor, out []float32) {
	if s.parts == nil {
		s.takeRanks(t, &s.weights.Within[0], 0, out)
		return
	}
	parts, lo := &s.weights.Parts[0], 0
	for span := range slices.Chunk(out, optim.SpanLen) { // The parts' means of a span stay in the processor's cache.
		for j := range s.parts {
			s.parts[j] = slices.Grow(s.parts[j][:0], len(span))[:len(span)]
			s.takeRanks(t, &parts.Within[j], lo, s.parts[j])
		}
		aggregate.BundleMean(t, &parts.Over, s.parts, span)
		lo += len(span)
	}
}

// takeRanks is like take for the plain mean of the ranks in k, from index lo of their spans on.
func (s *bundleSum) takeRanks(t *layout.Tensor, k *aggregate.Step, lo int, out []float32) {
	s.rows = s.rows[:0]
	for _, row := range k.Rows {
		s.rows = append(s.rows, s.values[row.Rank][lo:lo+len(out)])
	}
	aggregate.BundleMean(t, k, s.rows, out)
}
