package objective

import (
	"math"
	"testing"
)

// The paper defines the loss for every tau from 0 on.
func TestCompSumTakesEveryTau(t *testing.T) {
	for _, tau := range []float64{0, 2, 2.5, 10, 1e6} {
		l, err := New(Config{Rule: "comp_sum", Hyper: map[string]any{"tau": tau}})
		if err != nil {
			t.Fatal(err)
		}
		l.Begin([]int{0})
		l.Column("logits", 1, 2, []float64{math.Log(3), 0}) // the label has the probability 0.75
		loss, grads := l.Take("logits")
		power := math.Pow(0.75, tau-1)
		if got, want := loss, (power-1)/(1-tau); math.Abs(got-want) > 1e-12 {
			t.Errorf("tau %v: loss %v, want %v", tau, got, want)
		}
		if got, want := grads[0].Data()[0], -0.25*power; math.Abs(got-want) > 1e-12 {
			t.Errorf("tau %v: gradient %v, want %v", tau, got, want)
		}
		if _, err := New(Config{Rule: "comp_sum_adversarial", Hyper: map[string]any{"tau": tau}}); err != nil {
			t.Error(err)
		}
	}
	if _, err := New(Config{Rule: "comp_sum", Hyper: map[string]any{"tau": -0.1}}); err == nil {
		t.Error("a negative tau is accepted")
	}
}
