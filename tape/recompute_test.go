package tape

import (
	"math"
	"slices"
	"testing"
)

func TestRecomputeKeepsTwoDerivatives(t *testing.T) {
	f := func(xs ...Value) Value { return xs[0].Mul(xs[1].T()).Tanh().Softmax().Dot(xs[0]) }
	derivatives := func(f func(xs ...Value) Value) []float64 {
		var tape Tape
		x, y := tape.Column([]float64{0.3, -1}), tape.Column([]float64{2, 0.5})
		first := Grad(nil, f(x, y).Exp().Sum(), x, y)
		second := Grad(nil, first[0].Mul(first[1]).Sum(), x, y)
		return slices.Concat(first[0].Data(), first[1].Data(), second[0].Data(), second[1].Data())
	}
	nested := func(xs ...Value) Value {
		return Recompute(func(xs ...Value) Value { return Recompute(f, xs...) }, xs...)
	}
	if got, want := derivatives(nested), derivatives(f); !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-14 }) {
		t.Errorf("got %v, want %v", got, want)
	}
}
