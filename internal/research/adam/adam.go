// Package adam runs the update rule adam inside solvers that keep their own float64 iterate.
package adam

import (
	"gonum.org/v1/gonum/floats"

	"tributary/layout"
	"tributary/optim"
)

// Steps returns a function that takes gradients of n elements, one after the other, and gives
// Adam's step at the rate 1 for each. It panics unless n > 0 and beta1 is a decay rate.
func Steps(n int, beta1 float64) func(grad []float64) []float64 {
	rule, err := optim.New[float64]("adam", map[string]any{"betas": optim.Pair{beta1, 0.999}})
	if err != nil {
		panic(err)
	}
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{n}}}, 0)
	if err != nil {
		panic(err)
	}
	r := optim.NewRunner(rule, l, make([]float64, n), optim.RunnerOptions{})
	return func(grad []float64) []float64 {
		before, in := r.Params(), optim.Input[float64]{LR: 1}
		in.G[optim.Grad] = grad
		r.Step(in)
		return floats.SubTo(before, r.Params(), before)
	}
}
