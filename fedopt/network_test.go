package fedopt

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"tributary/internal/base/rng"
	"tributary/optim"
)

// bed is a network in float64 with gradients drawn for each round.
type bed struct {
	net  *Network[float64]
	rule NetworkRule
	top  *Topology
	draw func() [][]float64
}

func newBed(t *rapid.T) *bed {
	b := &bed{rule: rapid.SampledFrom(NetworkRules).Draw(t, "rule"), top: anyTopology(t)}
	for b.rule.Falls() && b.top.Directed {
		b.top = anyTopology(t)
	}
	n, p := len(b.top.Neighbours), rapid.IntRange(1, 300).Draw(t, "elements")
	seed := rapid.Uint64().Draw(t, "numbers")
	b.draw = func() [][]float64 {
		x := make([][]float64, n)
		for i := range x {
			x[i] = make([]float64, p)
			for e := range x[i] {
				seed = seed*6364136223846793005 + 1442695040888963407
				x[i][e] = float64(int64(seed)>>40) * 0x1p-20 // −8 to 8
			}
		}
		return x
	}
	var err error
	if b.net, err = NewNetwork(b.rule, b.top, b.draw(), seed); err != nil {
		t.Fatal(err)
	}
	return b
}

func means(x [][]float64) []float64 {
	out := make([]float64, len(x[0]))
	for _, xs := range x {
		for e, v := range xs {
			out[e] += v / float64(len(x))
		}
	}
	return out
}

func clone(x [][]float64) [][]float64 {
	out := make([][]float64, len(x))
	for i := range x {
		out[i] = slices.Clone(x[i])
	}
	return out
}

func near(a, b []float64, tolerance float64) bool {
	return slices.EqualFunc(a, b, func(a, b float64) bool { return math.Abs(a-b) <= tolerance })
}

// Whatever the rule and topology, the mean of all nodes moves by the mean of
// their gradients alone: mixing keeps it. And the mean of the trackers is that
// of the gradients.
func TestMeanIsKept(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := newBed(t)
		b.net.mixer.normal = func(uint64, int) func(uint64) float64 { return func(uint64) float64 { return 0 } }
		for k := uint64(1); k <= 5; k++ {
			g, want := b.draw(), means(b.net.X)
			rate := b.rule.LR
			if b.rule.Falls() {
				rate = optim.Falling(b.rule.LR, k, b.rule.K0, b.rule.Power)
			}
			for e, v := range means(g) {
				want[e] -= rate * v
			}
			mean := means(g)
			b.net.Step(k, g, nil)
			if got := means(b.net.X); !near(got, want, 1e-12) {
				t.Fatalf("%s, round %d: mean %v, want %v", b.rule.Name, k, got, want)
			}
			if b.net.y != nil && !near(means(b.net.y), mean, 1e-12) {
				t.Fatalf("round %d: mean tracker %v, mean gradient %v", k, means(b.net.y), mean)
			}
		}
	})
}

// Without gradients nodes that agree stay as they are, to the last bit, and
// others come closer by the spectral gap or more each round.
func TestMixingContracts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := newBed(t)
		b.net.mixer.rule.Noise = 0
		mean, factor := make([]float64, len(b.net.X[0])), 1-b.top.Gap()
		before := b.net.Mean(mean)
		for k := uint64(1); k <= 5; k++ {
			b.net.Step(k, like(b.net.X), nil)
			after := b.net.Mean(mean)
			if !b.rule.Falls() && b.top.Period() == 1 && after > before*factor+1e-9 || after > before+1e-9 {
				t.Fatalf("%s, round %d: distance %v after %v, spectral gap %v", b.rule.Name, k, after, before, 1-factor)
			}
			before = after
		}
		for i := range b.net.X {
			copy(b.net.X[i], mean)
		}
		b.net.Step(6, like(b.net.X), nil)
		for i, x := range b.net.X {
			if !slices.Equal(x, mean) {
				t.Fatalf("%s: node %d left the others", b.rule.Name, i)
			}
		}
	})
}

// The dumb twin: all rules with matrices, as their papers write them.
func TestNetworkTwin(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := newBed(t)
		b.net.mixer.rule.Noise = rapid.SampledFrom([]float64{0, 0.3}).Draw(t, "noise")
		n := len(b.net.X)
		matrix := func(top *Topology, beta float64) [][]float64 { // I − β·L, or W
			w := like(make([][]float64, n))
			for i := range w {
				w[i] = make([]float64, n)
				w[i][i] = 1
				for _, j := range top.Neighbours[i] {
					if w[i][j] = beta; beta == 0 {
						w[i][j] = top.Weight(i, j)
					}
					w[i][i] -= w[i][j]
				}
			}
			return w
		}
		times := func(w, x [][]float64) [][]float64 {
			out := like(x)
			for i := range out {
				for j := range x {
					for e := range out[i] {
						out[i][e] += w[i][j] * x[j][e]
					}
				}
			}
			return out
		}
		add := func(x [][]float64, a float64, y [][]float64) [][]float64 {
			out := clone(x)
			for i := range out {
				for e := range out[i] {
					out[i][e] += a * y[i][e]
				}
			}
			return out
		}
		x := clone(b.net.X)
		y, last := like(x), like(x)
		for k := uint64(1); k <= 4; k++ {
			g, z, r, kk := b.draw(), like(x), b.net.mixer.rule, float64(k)
			for i := range z {
				for e := range z[i] {
					z[i][e] = b.net.mixer.normal(k, i)(uint64(e))
				}
			}
			switch w := matrix(b.top.In(k), 0); r.Name {
			case "dsgd", "dsgd_annealed":
				beta := math.Pow((1+r.K0)/(kk+r.K0), r.MixPower) / float64(1+b.top.Degree())
				alpha := r.LR / math.Pow(kk+r.K0, r.Power)
				x = add(times(matrix(b.top, beta), x), -alpha, g)
				if r.Name == "dsgd" {
					x = add(x, -alpha*r.Noise, z)
				} else {
					x = add(x, r.Noise/math.Sqrt(kk*math.Log(math.Log(kk+3))), z)
				}
			case "dpsgd":
				x = add(times(w, x), -r.LR, g)
			case "atc":
				x = times(w, add(x, -r.LR, g))
			case "gradient_tracking":
				y = add(add(times(w, y), 1, g), -1, last)
				last = clone(g)
				x = add(times(w, x), -r.LR, y)
			}
			b.net.Step(k, g, nil)
			for i := range x {
				if !near(b.net.X[i], x[i], 1e-11) {
					t.Fatalf("%s, round %d, node %d: %v, want %v", r.Name, k, i, b.net.X[i], x[i])
				}
			}
		}
	})
}

// The order in which nodes are computed changes no bit.
func TestAnyOrderOfNodes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := newBed(t)
		other, err := NewNetwork(b.rule, b.top, clone(b.net.X), 0)
		if err != nil {
			t.Fatal(err)
		}
		b.net.mixer.rule.Noise, other.mixer.rule.Noise = 0.1, 0.1
		other.mixer.normal = b.net.mixer.normal
		order := make([]int, len(b.net.X))
		rng.Key(rapid.Uint64().Draw(t, "order")).Perm(order)
		for k := uint64(1); k <= 3; k++ {
			g := b.draw()
			other.Step(k, clone(g), func(node func(int)) {
				for _, i := range order {
					node(i)
				}
			})
			b.net.Step(k, g, nil)
		}
		if fmt.Sprint(b.net.X) != fmt.Sprint(other.X) {
			t.Fatalf("%s: another order, other parameters", b.rule.Name)
		}
	})
}

// D-SGD leaves a saddle on which every node starts with gradient zero; without
// noise it would stay there for ever.
func TestNoiseLeavesSaddles(t *testing.T) {
	top, err := NewTopology("ring", 5, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	for noise, want := range map[float64]float64{0: 0, 0.1: 1} {
		r := NetworkRule{Name: "dsgd", LR: 0.8, Power: 0.6, MixPower: 0.1, Noise: noise}
		net, err := NewNetwork(r, top, [][]float64{{0, 0}, {0, 0}, {0, 0}, {0, 0}, {0, 0}}, 1)
		if err != nil {
			t.Fatal(err)
		}
		for k := uint64(1); k <= 2000; k++ {
			g := make([][]float64, 5)
			for i, x := range net.X { // of x²/2 − y²/2 + y⁴/4
				g[i] = []float64{x[0], x[1]*x[1]*x[1] - x[1]}
			}
			net.Step(k, g, nil)
		}
		mean := make([]float64, 2)
		net.Mean(mean)
		if math.Abs(math.Abs(mean[1])-want) > 0.05 || math.Abs(mean[0]) > 0.05 {
			t.Errorf("noise %v: ends at %v, want (0, ±%v)", noise, mean, want)
		}
	}
}

func TestNetworkRuleMistakes(t *testing.T) {
	ring, err := NewTopology("ring", 6, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := NetworkRule{Name: "dsgd", LR: 1, Power: 0.4, Mix: 0.6, MixPower: 0.5}
	_, err = NewNetwork(r, ring, make([][]float32, 6), 1)
	for _, want := range []string{"a/k^0.4 have no finite sum", "want below 0.4", "want below 0.5, from where"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v\nlacks %s", err, want)
		}
	}
}
