package aggregate

import (
	"math"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

func TestRDA(t *testing.T) {
	rule, err := New[float64](Config{Rule: "rda"}, 2)
	if err != nil {
		t.Fatal(err)
	}
	// (7, 0) and (0, 14) with weights 3 and 4: the direction is (0.6, 0.8) and the norm 11.
	var k Step
	k.Begin(rule.Spec(), 0, 1, []Meta{{Examples: 3}, {Rank: 1, Examples: 4}}, nil)
	k.Sums = [][]float64{{49, 0, 196}}
	if err := Solve(rule, &k); err != nil || math.Hypot(7*k.Weights[0]-6.6, 14*k.Weights[1]-8.8) > 1e-12 {
		t.Errorf("weights %v, %v: want the result (6.6, 8.8)", k.Weights, err)
	}
}

// Each tensor has its own norms, also behind clipping and wherever chunks and shards end.
func TestRDAByTensor(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "a", Shape: []int{2}}, {Name: "b", Shape: []int{2}}, {Name: "still", Shape: []int{1}}}, 3)
	if err != nil {
		t.Fatal(err)
	}
	cs := []Contribution[float64]{{Meta: Meta{Examples: 3}}, {Meta: Meta{Rank: 1, Examples: 4}}}
	cs[0].G[optim.Grad], cs[1].G[optim.Grad] = []float64{7, 0, 0, 70, 0}, []float64{0, 14, 35, 0, 0}
	for _, clip := range []float64{0, 1000} {
		rule, err := New[float64](Config{Rule: "rda", Hyper: map[string]any{"by_tensor": true}, Clip: clip}, 2)
		if err != nil {
			t.Fatal(err)
		}
		in, err := NewRunner(rule, l, RunnerOptions{Shards: 2, Ranks: 2}).Step(cs)
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range []float64{6.6, 8.8, 40, 30, 0} {
			if got := in.G[optim.Grad]; !(math.Abs(got[i]-want) < 1e-12) {
				t.Errorf("clip %v: %v, want %v at %d", clip, got, want, i)
			}
		}
	}
}
