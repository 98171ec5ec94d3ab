package aggregate

import (
	"encoding/binary"
	"math"
	"slices"
	"testing"
)

// FuzzTake: a solution that another process sends is taken whole, and finite, or not
// at all.
func FuzzTake(f *testing.F) {
	spec := &Spec{Name: "fuzzed", Passes: []Pass{{Sums: Dots}}, State: 2, Coef: func(rows int) int { return rows }}
	f.Add([]byte{})
	f.Add(make([]byte, 8*spec.SolutionLen(3)))
	f.Fuzz(func(t *testing.T, b []byte) {
		x := make([]float64, len(b)/8)
		for i := range x {
			x[i] = math.Float64frombits(binary.LittleEndian.Uint64(b[8*i:]))
		}
		var k Step
		k.Begin(spec, 1, 1, []Meta{{Rank: 0}, {Rank: 1}, {Rank: 2}}, []float64{5, 6})
		if err := k.Take(spec, x); err != nil {
			if !slices.Equal(k.Weights, []float64{0, 0, 0}) || !slices.Equal(k.Next, []float64{5, 6}) {
				t.Errorf("refused with %v, and left %v and %v", err, k.Weights, k.Next)
			}
			return
		}
		if again := k.Solution(); !slices.Equal(again[1:], x[1:]) || (again[0] != 0) != (x[0] != 0) {
			t.Errorf("took %v as %v", x, again)
		}
	})
}
