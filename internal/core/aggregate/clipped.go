package aggregate

import (
	"math"

	"tributary/internal/base/vec"
	"tributary/optim"
)

// clipped is a rule that sees contributions as they are after clipping,
//
//	gᵢ ← gᵢ·min(1, clip/‖gᵢ‖)
//
// with the norm over the whole model. Named ranks stay as they are. It adds a pass
// before those of the rule; its scalars, a factor for each row, come first in
// Step.Coef.
type clipped[T optim.Float] struct {
	rule Rule[T]
	spec Spec
	clip float64
}

func clip[T optim.Float](r Rule[T], bound float64) Rule[T] {
	inner := r.Spec()
	c := &clipped[T]{rule: r, spec: *inner, clip: bound}
	c.spec.Passes = append([]Pass{{Sums: Norms}}, inner.Passes...)
	c.spec.Coef = func(rows int) int { return rows + inner.coefs(rows) }
	c.spec.Combines, c.spec.Shortens, c.spec.Fixed, c.spec.Bound = true, true, false, 0
	if inner.Fold == FoldByMeta {
		c.spec.Fold = FoldByNorm
	}
	return c
}

// Spec returns the description of the aggregation rule.
func (r *clipped[T]) Spec() *Spec { return &r.spec }

// inner is the step as the inner rule sees it. It shares all memory with k.
func (r *clipped[T]) inner(k *Step) *Step {
	in := *k
	in.Coef = k.Coef[len(k.Rows):]
	if len(k.Sums) > 0 {
		in.Sums = k.Sums[1:]
	}
	return &in
}

// Solve computes the factor that clips each contribution's norm to r.clip, and runs the inner rule's Solve once that
// rule has the sums it needs.
func (r *clipped[T]) Solve(k *Step) {
	for i, square := range k.Sums[0][:len(k.Rows)] {
		k.Coef[i] = 1
		if norm := math.Sqrt(square); i < k.M && norm > r.clip {
			k.Coef[i] = r.clip / norm
		}
	}
	if in := r.inner(k); len(r.rule.Spec().Passes) == 0 || len(in.Sums) > 0 {
		r.rule.Solve(in)
		k.Idle = in.Idle
	}
}

// on lets f see the clipped rows of a span. Values are not clipped.
func (r *clipped[T]) on(k *Step, s *Span[T], f func(*Step, *Span[T])) {
	raw := s.Rows
	if !s.Values {
		for len(s.clipped) < len(raw) {
			s.clipped = append(s.clipped, make([]T, optim.SpanLen))
		}
		s.Rows = s.rows[:0]
		for i, x := range raw {
			if k.Coef[i] != 1 {
				x = s.clipped[i][:len(x)]
				vec.Scale(x, T(k.Coef[i]), raw[i])
			}
			s.Rows = append(s.Rows, x)
		}
		s.rows = s.Rows
	}
	f(r.inner(k), s)
	s.Rows = raw
}

// addSums is [AddSums] for a pass of the inner rule.
func (r *clipped[T]) addSums(pass int, k *Step, s *Span[T], sums []float64) {
	r.on(k, s, func(k *Step, s *Span[T]) { AddSums(r.rule, pass-1, k, s, sums) })
}

// Combine runs the inner rule's Combine on the clipped rows.
func (r *clipped[T]) Combine(k *Step, s *Span[T]) { r.on(k, s, r.rule.Combine) }
