package dataset

import (
	"slices"

	"tributary/internal/base/rng"
)

// HoldOut returns a copy of s whose test part is replaced by a validation split. The split takes the given share of
// each class out of the training examples, drawn at random with seed. Lists and auctions stay whole if they did in
// the first split.
func (s *Set) HoldOut(share float64, seed uint64) *Set {
	k := rng.New(seed, "holdout of a search")
	if s.wholeBy != "" {
		return s.divided(splitWhole(s.Train.Column(s.wholeBy).Data, share, k))
	}
	classes := s.Train.splitClasses()
	quota := make([]int, s.Train.Classes)
	for _, c := range classes {
		quota[c]++
	}
	for c, n := range quota {
		quota[c] = int(share*float64(n) + 0.5)
	}
	order := make([]int, s.Train.N)
	k.Perm(order)
	var train, held []int
	for _, i := range order {
		if c := classes[i]; quota[c] > 0 {
			quota[c]--
			held = append(held, i)
		} else {
			train = append(train, i)
		}
	}
	slices.Sort(train)
	slices.Sort(held)
	return s.divided(&Split{Train: train, Test: held})
}

// divided returns a copy of s whose two parts are the given parts of its training examples.
func (s *Set) divided(split *Split) *Set {
	out, a, b := *s, *s.Train, *s.Train
	a.only(split.Train)
	b.only(split.Test)
	out.Train, out.Test, out.Split = &a, &b, nil
	return &out
}
