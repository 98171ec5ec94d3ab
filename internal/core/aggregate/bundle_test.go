package aggregate

import (
	"math"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

// Bundles change only the rounding of the mean, also with unequal examples, null ranks and buffers.
func TestBundlesGiveTheMean(t *testing.T) {
	l, err := layout.New([]layout.Tensor{
		{Name: "w", Shape: []int{1}},
		{Name: "constant", Shape: []int{1}, Buffer: true},
		{Name: "counter", Shape: []int{1}, Buffer: true, Merge: layout.Greatest},
	}, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ranks []Contribution[float32]
	for rank, examples := range []float64{1, 2, 4, 0, 0, 0, 5, 0, 5} {
		c := Contribution[float32]{Meta: Meta{Rank: rank, Examples: examples}, Null: examples == 0}
		c.G[optim.Grad] = []float32{float32(rank), 0.1, float32(rank)}
		ranks = append(ranks, c)
	}
	for by, want := range map[string]float64{ByExamples: (2 + 8 + 30 + 40) / 17.0, ByUniform: (1 + 2 + 6 + 8) / 5.0} {
		rule, err := New[float32](Config{By: by}, len(ranks))
		if err != nil {
			t.Fatal(err)
		}
		in, err := NewRunner(rule, l, RunnerOptions{Ranks: len(ranks), Bundle: 3}).Step(ranks)
		if err != nil {
			t.Fatal(err)
		}
		if got := in.G[optim.Grad][0]; math.Abs(float64(got)-want) > 1e-6 {
			t.Errorf("by %s: the mean is %v, want %v", by, got, want)
		}
		if in.Buffers[1] != 0.1 || in.Buffers[2] != 8 {
			t.Errorf("by %s: the buffers are %v, want 0.1 and 8", by, in.Buffers[1:])
		}
	}
}
