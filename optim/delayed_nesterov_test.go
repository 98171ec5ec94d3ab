package optim

import (
	"testing"

	"tributary/layout"
)

func init() {
	ruleVariants = append(ruleVariants, ruleVariant{name: "delayed_nesterov", hyper: map[string]any{"lr": 0.01, "period": 2, "activation": 0.25}})
}

func TestDelayedNesterov(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{1}}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	rule := newRule[float64](t, ruleVariant{name: "delayed_nesterov", hyper: map[string]any{"momentum": 0.5, "period": 2, "activation": 0.25}})
	r := NewRunner(rule, l, []float64{0}, RunnerOptions{})
	// With gradients of 16 the momentum is 0, 16, 16, 24, and the steps are 8, 6 + 8, 2 + 8, 9 + 8.
	for i, want := range []float64{-8, -22, -32, -49} {
		in := Input[float64]{LR: 1}
		in.G[Grad] = []float64{16}
		if r.Step(in); r.Params()[0] != want {
			t.Errorf("update %d: %v, want %v", i+1, r.Params()[0], want)
		}
	}
}
