package job

import (
	"math"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

// descend takes steps of SGD at the rate 1 from 0, on three tensors of one number, with the
// same gradient each time.
func descend(t *testing.T, o Optimizer, steps int, g ...float32) *optim.Runner[float32] {
	o.Rule, o.Hyper = "sgd", map[string]any{"lr": 1}
	rule, err := (&Spec{Optimizer: o}).NewRule()
	if err != nil {
		t.Fatal(err)
	}
	tensors, err := o.Assign([]layout.Tensor{{Name: "a", Shape: []int{1}}, {Name: "b", Shape: []int{1}}, {Name: "critic", Shape: []int{1}}})
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(tensors, 1)
	if err != nil {
		t.Fatal(err)
	}
	r, in := optim.NewRunner(rule, l, make([]float32, 3), optim.RunnerOptions{Shards: 3}), optim.Input[float32]{LR: 1}
	for in.G[optim.Grad] = g; steps > 0; steps-- {
		r.Step(in)
	}
	return r
}

// A group with its own clipping is outside the norm over all others.
func TestClipOfGroup(t *testing.T) {
	o := Optimizer{Clip: optim.ClipSpec{Norm: 1}, Groups: []Group{{Match: []string{"b"}}, {Match: []string{"critic"}, Clip: optim.ClipSpec{Norm: 2}}}}
	got := descend(t, o, 1, -3, -4, -1000).Params()
	for i, want := range []float64{0.6, 0.8, 2} {
		if math.Abs(float64(got[i])-want) > 1e-5 {
			t.Fatal(got)
		}
	}
}

// What is evaluated, and the reference, after five steps of 1.
func TestReferences(t *testing.T) {
	for shadow, want := range map[optim.ShadowSpec][2]float32{
		{}:                                    {5, 0},
		{Rate: 1, Every: 2}:                   {5, 4},
		{Rate: 0.5, Every: 2}:                 {5, 2.5},
		{Rate: 1, Every: 2, Extrapolate: 0.5}: {7.5, 6.5}, // 2 becomes 3, and 5 becomes 6.5
	} {
		shadow.Reference = true
		r := descend(t, Optimizer{Shadow: shadow}, 5, -1, -1, -1)
		if got := [2]float32{r.Point(optim.Eval)[0], r.Point(optim.Beside)[0]}; got != want {
			t.Errorf("%+v: %v, want %v", shadow, got, want)
		}
	}
}
