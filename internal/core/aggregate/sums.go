package aggregate

import (
	"tributary/internal/base/vec"
	"tributary/optim"
)

// AddSums adds the contribution of one span to the sums of the given pass. The first span of a block must start at the
// block's start, and all but the last must have optim.SpanLen parameters, so that the sums are bitwise identical for
// any sharding.
func AddSums[T optim.Float](r Rule[T], pass int, k *Step, s *Span[T], sums []float64) {
	if c, ok := r.(*clipped[T]); ok && pass > 0 {
		c.addSums(pass, k, s, sums)
		return
	}
	p := &r.Spec().Passes[pass]
	if p.Sums == Own {
		r.(Summer[T]).Sum(pass, k, s, sums)
		return
	}
	rows := s.Rows
	for i, sl := range r.Spec().Slots {
		if sl.Summed {
			rows = append(rows[:len(rows):len(rows)], s.Slots[i]...)
		}
	}
	switch p.Sums {
	case Norms:
		for i, x := range rows {
			sums[i] += vec.Dot(x, x)
		}
	case Greatest:
		for i, x := range rows {
			sums[i] = max(sums[i], vec.MaxAbs(x))
		}
	case Dots:
		vec.Gram(sums, rows)
	case Distances:
		vec.Distances(sums, rows)
	}
}
