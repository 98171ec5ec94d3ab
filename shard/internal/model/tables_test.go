package model

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
)

// In spans of any length, each row's sum has the bits of vec.Combine over the ranks that name it, also for signed zeros.
func TestRowSum(t *testing.T) {
	value := rapid.OneOf(rapid.Float32Range(-8, 8), rapid.SampledFrom([]float32{0, float32(math.Copysign(0, -1))}))
	rapid.Check(t, func(t *rapid.T) {
		s, ranks := rowSum{dim: rapid.IntRange(1, 20).Draw(t, "dim")}, rapid.IntRange(1, 5).Draw(t, "ranks")
		byID := map[int64][][]float32{}
		for rank := range ranks {
			ids := slices.Compact(slices.Sorted(slices.Values(rapid.SliceOfN(rapid.Int64Range(-6, 6), 1, 9).Draw(t, "ids"))))
			values := rapid.SliceOfN(value, len(ids)*s.dim, len(ids)*s.dim).Draw(t, "values")
			for i, id := range ids {
				if byID[id] == nil {
					byID[id] = make([][]float32, ranks)
				}
				byID[id][rank] = values[i*s.dim:][:s.dim]
			}
			s.parts, s.weights = append(s.parts, wire.TableRows{IDs: ids, Values: values}), append(s.weights, rapid.Float64Range(0, 1).Draw(t, "weight"))
		}
		if s.ids = new(Tables).union(s.parts); len(s.ids) != len(byID) || !slices.IsSorted(s.ids) {
			t.Fatalf("the union of %d ids is %v", len(byID), s.ids)
		}
		got, want := make([]float32, len(s.ids)*s.dim), make([]float32, len(s.ids)*s.dim)
		for lo, hi := 0, 0; lo < len(s.ids); lo = hi {
			hi = rapid.IntRange(lo+1, len(s.ids)).Draw(t, "end of the span")
			s.next(got[lo*s.dim:hi*s.dim], lo, hi)
		}
		for i, id := range s.ids {
			vec.Combine(want[i*s.dim:][:s.dim], byID[id], s.weights)
		}
		if !slices.Equal(wire.Bytes32(got), wire.Bytes32(want)) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
