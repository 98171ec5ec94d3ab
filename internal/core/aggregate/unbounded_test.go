package aggregate

import (
	"math"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

// TestUnboundedFixedPoint checks that large elements get their mean, and that small ones keep the bits of a bounded sum.
func TestUnboundedFixedPoint(t *testing.T) {
	rows := [][]float32{{0.1, 2.5e5, 1e-3, -3e38, 999}, {0.7, 4e4, 1e12, -1e38, 1e-4}}
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{5}}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	combine := func(wrap func(Rule[float32], float64, float64) Rule[float32]) []float32 {
		rule, err := New[float32](Config{Rule: "mean"}, 2)
		if err != nil {
			t.Fatal(err)
		}
		sent := make([]Contribution[float32], 2)
		for i := range sent {
			sent[i].Meta, sent[i].G[optim.Delta] = Meta{Rank: i, Examples: float64(1 + 2*i)}, rows[i]
		}
		in, err := NewRunner(wrap(rule, 1e3, 4), l, RunnerOptions{Ranks: 2}).Step(sent)
		if err != nil {
			t.Fatal(err)
		}
		return in.G[optim.Delta]
	}
	got, bounded := combine(InFixedPointUnbounded[float32]), combine(InFixedPoint[float32])
	for j, x := range got {
		if want := 0.25*float64(rows[0][j]) + 0.75*float64(rows[1][j]); math.Abs(float64(x)/want-1) > 1e-7 || j%4 == 0 && x != bounded[j] {
			t.Errorf("element %d is %v, want %v; with a bound it is %v", j, x, want, bounded[j])
		}
	}
}
