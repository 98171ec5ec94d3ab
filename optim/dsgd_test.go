package optim

import (
	"math"
	"strings"
	"testing"

	"tributary/internal/base/rng"
)

// w ← w − lr/(t+k0)^τ·(g + σ·z), with z drawn by seed, update, name of the tensor
// and element, on any number of shards.
func TestDSGD(t *testing.T) {
	l := testModel(t, 4)
	const lr, k0, power, sigma, seed = 0.5, 2, 0.6, 0.1, 7
	rule, err := New[float64]("dsgd", map[string]any{"k0": k0, "power": power, "noise": sigma, "seed": seed})
	if err != nil {
		t.Fatal(err)
	}
	want := jumble[float64](l.P, 0)
	r := NewRunner(rule, l, jumble[float64](l.P, 0), RunnerOptions{Shards: 3})
	for n := 1; n <= 5; n++ {
		g := jumble[float64](l.P, n)
		for _, tensor := range l.Tensors {
			key := rng.New(seed, "dsgd").With(uint64(n)).WithString(tensor.Name)
			for i := range tensor.Len {
				if !tensor.Buffer {
					want[tensor.Offset+i] -= lr / math.Pow(float64(n+k0), power) * (g[tensor.Offset+i] + sigma*key.Normal(uint64(i)))
				}
			}
		}
		step(r, lr, constantly(g))
	}
	for i, got := range r.Params() {
		if math.Abs(got-want[i]) > 1e-14 {
			t.Fatalf("element %d is %v, want %v", i, got, want[i])
		}
	}
}

func TestDSGDMistakes(t *testing.T) {
	for _, c := range []struct {
		name  string
		value float64
		want  string
	}{
		{"power", 0.4, "the squares of rates a/k^0.4 have no finite sum"},
		{"power", 0.5, "want above 0.5"},
		{"seed", 1.5, "want a whole number"},
		{"noise", -1, "noise"},
		{"k0", math.Inf(-1), "k0"},
	} {
		if _, err := New[float32]("dsgd", map[string]any{c.name: c.value}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s = %v: %v, want %s", c.name, c.value, err, c.want)
		}
	}
}
