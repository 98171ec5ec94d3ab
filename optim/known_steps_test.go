package optim

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"tributary/layout"
)

func init() {
	type h = map[string]any
	withSums := []ruleVariant{
		{name: "sania_hutchinson"},
		{name: "sania_hutchinson", hyper: h{"beta": 0.5, "alpha": 1}},
		{name: "normalized_gd", hyper: h{"power": 0.5}},
	}
	ruleVariants = append(ruleVariants, withSums...)
	ruleVariants = append(ruleVariants, ruleVariant{name: "exadam", hyper: h{"growing": true}})
}

// vectorRunner runs a rule on one vector that begins as w.
func vectorRunner(t *testing.T, name string, hyper map[string]any, w ...float64) *Runner[float64] {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{len(w)}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	return NewRunner(newRule[float64](t, ruleVariant{name: name, hyper: hyper}), l, w, RunnerOptions{Shards: len(w)})
}

func TestStepsOfPartlyNormalizedDescent(t *testing.T) {
	for norm, want := range map[float64]float64{8: 2, 64: 4, 0: 0} {
		r := vectorRunner(t, "normalized_gd", map[string]any{"power": 2.0 / 3}, 0, 0)
		step(r, 1, constantly([]float64{0.6 * norm, 0.8 * norm}))
		if got := math.Hypot(r.Params()[0], r.Params()[1]); !(math.Abs(got-want) < 1e-12) {
			t.Errorf("a gradient of the norm %v gives a step of %v, want %v", norm, got, want)
		}
	}
	for _, other := range []string{"clip", "gamma"} {
		if _, err := New[float64]("normalized_gd", map[string]any{"power": 0.5, other: 1}); err == nil {
			t.Errorf("power is accepted beside %s", other)
		}
	}
}

func TestGrowingStepsOfEXAdam(t *testing.T) {
	plain := vectorRunner(t, "exadam", nil, 0)
	growing := vectorRunner(t, "exadam", map[string]any{"growing": true}, 0)
	move := func(r *Runner[float64]) float64 {
		before := r.Params()[0]
		step(r, 0.1, constantly([]float64{0.3}))
		return r.Params()[0] - before
	}
	factors := map[int]float64{1: 0.693147, 7: 1.386294, 1000: 3.800951}
	for update := 1; update <= 1000; update++ {
		got := move(growing) / move(plain)
		if want, ok := factors[update]; ok && !(math.Abs(got-want) < 1e-6) {
			t.Errorf("update %d has the factor %v, want %v", update, got, want)
		}
	}
}

// The loss is ½(2w₁² + 8w₂²), and the step begins at (1, 1).
func TestStepsOfSANIAWithHutchinson(t *testing.T) {
	for loss, want := range map[float64]float64{5: 0, 3.75: 0.5} {
		r := vectorRunner(t, "sania_hutchinson", nil, 1, 1)
		in := Input[float64]{LR: 1, Loss: loss, Examples: 1}
		in.G[Grad], in.G[HessDiag] = []float64{2, 8}, []float64{2, 8}
		r.Step(in)
		if w := r.Params(); !(math.Hypot(w[0]-want, w[1]-want) < 1e-12) {
			t.Errorf("with the loss %v the step ends at %v, want %v twice", loss, w, want)
		}
		in.G[Grad], in.G[HessDiag] = []float64{0, 0}, []float64{-4, 0}
		r.Step(in)
		if d := r.Slot("D"); d[0] != -1 || d[1] != 4 {
			t.Errorf("D is %v after two samples, want their mean", d)
		}
	}
}

func TestMuLOWarnsOfPatternsWithoutMatrix(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "fc2.weight", Shape: []int{2, 2}}, {Name: "fc2.bias", Shape: []int{2}, Group: 1}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	for hidden, want := range map[string]string{"fc2.weight": "", "fc*, ": "", "fc2.weight, fc9.weight": `"fc9.weight"`, "fc2.bias": `"fc2.bias"`} {
		rule := newRule[float32](t, ruleVariant{name: "mu_lo", hyper: map[string]any{"hidden": hidden}})
		grouped, err := Groups([]GroupRule[float32]{{rule, 1}, {newRule[float32](t, ruleVariant{name: "sgd"}), 1}})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range []Rule[float32]{rule, grouped} {
			if got := r.Spec().Warning(l); (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s with hidden=%q warns %q, want %q in it", r.Spec().Name, hidden, got, want)
			}
		}
	}
}

// In phase retrieval from a distant start, the powers 1/3 and 2/3 end below both plain and normalised descent.
func TestPartlyNormalizedDescentRetrievesPhases(t *testing.T) {
	const dimensions = 20
	random := rand.New(rand.NewPCG(1, 1))
	draw := func(offset float64) []float64 {
		x := make([]float64, dimensions)
		for i := range x {
			x[i] = offset + random.NormFloat64()*math.Sqrt(0.5)
		}
		return x
	}
	signal, start := draw(0), draw(5)
	rows := make([][]float64, 600)
	for i := range rows {
		rows[i] = draw(0)
	}
	lossAt := func(w []float64) (loss float64, gradient []float64) {
		gradient = make([]float64, dimensions)
		for _, a := range rows {
			got, want := dotOf(a, w), dotOf(a, signal)
			miss := got*got - want*want
			loss += miss * miss / 4 / float64(len(rows))
			for i := range a {
				gradient[i] += miss * got * a[i] / float64(len(rows))
			}
		}
		return loss, gradient
	}
	bestLoss := func(power float64) float64 {
		best := math.Inf(1)
		for k := -16.0; k <= 0; k++ {
			r := vectorRunner(t, "normalized_gd", map[string]any{"power": power}, start...)
			for range 100 {
				_, gradient := lossAt(r.Params())
				step(r, math.Pow(10, k/4), constantly(gradient))
			}
			if loss, _ := lossAt(r.Params()); loss < best {
				best = loss
			}
		}
		return best
	}
	if between, ends := max(bestLoss(1.0/3), bestLoss(2.0/3)), min(bestLoss(0), bestLoss(1)); !(between < ends) {
		t.Errorf("the powers 1/3 and 2/3 end at up to %v, and the powers 0 and 1 at %v or more", between, ends)
	}
}
