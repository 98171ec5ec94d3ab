package dataset

import (
	"slices"

	"tributary/internal/rng"
)

// HoldOut returns a copy of s whose test part is replaced by a validation split. The split takes the given share of
// each class out of the training examples, drawn at random with seed.
func (s *Set) HoldOut(share float64, seed uint64) *Set {
	quota := make([]int, s.Train.Classes)
	for _, c := range s.Train.Y {
		quota[c]++
	}
	for c, n := range quota {
		quota[c] = int(share*float64(n) + 0.5)
	}
	order := make([]int, s.Train.N)
	rng.New(seed, "holdout of a search").Perm(order)
	var train, held []int
	for _, i := range order {
		if c := s.Train.Y[i]; quota[c] > 0 {
			quota[c]--
			held = append(held, i)
		} else {
			train = append(train, i)
		}
	}
	slices.Sort(train)
	slices.Sort(held)
	out, a, b := *s, *s.Train, *s.Train
	a.only(train)
	b.only(held)
	out.Train, out.Test, out.Split = &a, &b, nil
	return &out
}
