package table

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSort(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for name, draw := range map[string]func() int64{
		"hashed":    func() int64 { return int64(r.Uint64()) },
		"small":     func() int64 { return r.Int64N(2000) - 1000 },
		"equal":     func() int64 { return -7 },
		"extreme":   func() int64 { return []int64{math.MinInt64, math.MaxInt64 - 50}[r.IntN(2)] + r.Int64N(51) },
		"power law": func() int64 { return int64(r.Uint64()) >> r.IntN(64) },
	} {
		for _, n := range []int{0, 1, 23, 24, 25, 400, 1023, 1024, 20_000} {
			x := make([]Keyed, n)
			for i := range x {
				x[i] = Keyed{draw(), uint32(i)}
			}
			want := slices.Clone(x)
			slices.SortStableFunc(want, func(a, b Keyed) int { return cmp.Compare(a.ID, b.ID) })
			if Sort(x, make([]Keyed, n)); !slices.Equal(x, want) {
				t.Errorf("%d %s ids are not in stable order", n, name)
			}
		}
	}
}
