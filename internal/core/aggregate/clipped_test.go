package aggregate

import (
	"math"
	"testing"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/optim"
)

// Clipping before a rule is the rule on clipped contributions, whatever it sums over
// them; what is short enough stays as it is.
func TestClippedBefore(t *testing.T) {
	const ranks, n, bound = 8, 6, 2
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{n}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	draw, rows, short := rng.New(1, "rows"), make([][]float64, ranks), make([][]float64, ranks)
	for i := range rows {
		square := 0.0
		for j := range n {
			x := draw.With(uint64(i)).Normal(uint64(j)) * float64(1+i%3)
			rows[i], square = append(rows[i], x), square+x*x
		}
		for _, x := range rows[i] {
			short[i] = append(short[i], x*min(1, bound/math.Sqrt(square)))
		}
	}
	combine := func(c Config, rows [][]float64, shards int) []float64 {
		rule, err := New[float64](c, ranks)
		if err != nil {
			return nil // wants other ranks or more hyper-parameters
		}
		var cs []Contribution[float64]
		for i, x := range rows {
			c := Contribution[float64]{Meta: Meta{Rank: i, Examples: 1, Loss: 1 + float64(i)}}
			c.G[optim.Grad] = x
			cs = append(cs, c)
		}
		in, err := NewRunner(rule, l, RunnerOptions{Shards: shards, Ranks: ranks}).Step(cs)
		if err != nil {
			t.Errorf("%s: %v", c.Rule, err)
		}
		return in.G[optim.Grad]
	}
	seen := 0
	for _, name := range Names() {
		want := combine(Config{Rule: name}, short, 1)
		if len(want) > 0 {
			seen++
		}
		for _, shards := range []int{1, 3} {
			got := combine(Config{Rule: name, Clip: bound}, rows, shards)
			for i := range want {
				if math.Abs(got[i]-want[i]) > 1e-6 {
					t.Errorf("%s on %d shards: %v, want %v", name, shards, got, want)
					break
				}
			}
		}
	}
	if seen < len(Names())/2 {
		t.Errorf("%d of %d rules were compared", seen, len(Names()))
	}
}
