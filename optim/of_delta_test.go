package optim

import (
	"slices"
	"testing"

	"tributary/layout"
)

// Every rule either takes a delta as the negative of its gradient, or says why
// it has no meaning in a federated job. A round in which nobody counts changes
// nothing, whatever momentum there is.
func TestOfDelta(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{6, 5}}, {Name: "b", Shape: []int{5}}}, 8)
	if err != nil {
		t.Fatal(err)
	}
	w := make([]float32, l.P)
	l.InitParams(1, layout.Range{Hi: l.P}, w)
	var refused []string
	for _, name := range Names() {
		plain, err := New[float32](name, nil)
		if err != nil {
			t.Fatal(err)
		}
		if slices.Contains(plain.Spec().AllRoles(), Delta) {
			continue
		}
		wrapped, err := OfDelta(plain)
		if err != nil {
			t.Logf("refused: %v", err)
			refused = append(refused, name)
			continue
		}
		o := RunnerOptions{Shards: 2, Seed: 1}
		a, b := NewRunner(plain, l, w, o), NewRunner(wrapped, l, w, o)
		for step := range 6 {
			in := Input[float32]{LR: 0.01, Loss: 1, Examples: 3}
			g, delta := make([]float32, l.P), make([]float32, l.P)
			for i := range g {
				g[i] = float32((i*7+step*3)%11-5) / 8
				delta[i] = -g[i]
			}
			in.G[Grad] = g
			a.Step(in)
			in.G[Grad], in.G[Delta] = nil, delta
			b.Step(in)
			if got, want := b.Params(), a.Params(); !slices.Equal(got, want) {
				t.Fatalf("%s, step %d: deltas give %v, gradients %v", name, step+1, got, want)
			}
		}
		before, point := b.Params(), b.Point(Eval)
		in := Input[float32]{LR: 0.01}
		in.G[Delta] = make([]float32, l.P)
		b.Step(in)
		if !slices.Equal(b.Params(), before) || !slices.Equal(b.Point(Eval), point) {
			t.Errorf("%s: a round in which nobody counted changed the parameters", name)
		}
	}
	if want := []string{"adahessian", "dot", "extragradient", "oasis", "runge_kutta", "sam", "sania_hutchinson", "sophia_g", "spider"}; !slices.Equal(refused, want) {
		t.Errorf("refused %v, want %v", refused, want)
	}
}
