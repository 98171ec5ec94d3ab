package objective

import (
	"math"
	"testing"

	"tributary/internal/base/rng"
	"tributary/tape"
)

// Two rows differ only in their features. If the adversary's losses on them are 0 and tau·ln 3, their ratios become 1.5
// and 0.5.
func TestRatiosFollowTheFeatures(t *testing.T) {
	l, err := New(Config{Rule: "road_features"})
	if err != nil {
		t.Fatal(err)
	}
	l.Sees(1)
	tensors := l.Own(l.Hyper(), 2)[4:] // The adversary's come first.
	var names []string
	var weights [][]float64
	for _, x := range tensors {
		w := make([]float64, x.Len)
		for i := range w {
			w[i] = x.Init.Scale * (2*rng.New(1, x.Name).Float64(uint64(i)) - 1)
		}
		names, weights = append(names, x.Name), append(weights, w)
	}
	var ratios tape.Value
	l.Loss = func(b *Batch) tape.Value {
		guesses := b.tape.Column([]float64{-40, math.Log(math.Pow(3, b.Float("tau")) - 1)})
		ratios = b.even(b.ratiosOfFeatures())
		return b.fair(b.tape.Full(2, 1, 0), func(tape.Value, bool) tape.Value { return guesses }, b.ratiosOfFeatures)
	}
	for range 300 {
		l.Begin([]int{0, 0})
		l.Column("group", 2, 1, []float64{0, 0})
		l.Column(Features, 2, 1, []float64{-1, 1})
		for i, x := range tensors {
			l.Column(x.Name, x.Shape[0], x.Shape[1], weights[i])
		}
		_, grads := l.Take(names...)
		for i, g := range grads {
			for j, x := range g.Data() {
				weights[i][j] -= 0.2 * x
			}
		}
	}
	if r := ratios.Data(); math.Abs(r[0]-1.5) > 1e-3 || math.Abs(r[1]-0.5) > 1e-3 {
		t.Errorf("the ratios are %v, want 1.5 and 0.5", r)
	}
}
