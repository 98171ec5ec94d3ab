package train

import (
	"math"
	"testing"

	"tributary/internal/base/rng"
	"tributary/layout"
)

// A mup model computes what an mlp computes whose last weights are divided by the width, and so do its derivatives.
func TestMuPDividesTheReadout(t *testing.T) {
	const n, width = 70, 12
	shape := Shape{Dim: 5, Classes: 3}
	mup, err := NewModel(ModelSpec{Kind: "mup", Hidden: []int{7, width}}, shape)
	if err != nil {
		t.Fatal(err)
	}
	mlp, err := NewModel(ModelSpec{Kind: "mlp", Hidden: []int{7, width}}, shape)
	if err != nil {
		t.Fatal(err)
	}
	tensors := mup.Tensors()
	zeros, unit := layout.Init{Kind: layout.Zeros}, layout.Init{Kind: layout.Normal, Scale: 1}
	for i, want := range []layout.Init{{Kind: layout.Normal, Scale: kaiming(5)}, unit, {Kind: layout.Normal, Scale: kaiming(7)}, unit, zeros, zeros} {
		if tensors[i].Init != want {
			t.Errorf("%s starts as %v, want %v", tensors[i].Name, tensors[i].Init, want)
		}
	}
	random := func(purpose string, n int) []float32 {
		k, x := rng.New(1, purpose), make([]float32, n)
		for i := range x {
			x[i] = float32(k.Normal(uint64(i)) / 2)
		}
		return x
	}
	divided := func(w []float32) []float32 {
		out := append([]float32(nil), w...)
		for i := range tensors[4].Len {
			out[tensors[4].Offset+i] /= width
		}
		return out
	}
	compare := func(what string, got, want []float32) {
		for i := range want {
			if !(math.Abs(float64(got[i]-want[i])) < 1e-5) {
				t.Fatalf("%s[%d] is %v, want %v", what, i, got[i], want[i])
			}
		}
	}
	p := tensors[5].Offset + tensors[5].Len
	w, v, x, y := random("w", p), random("v", p), random("x", n*shape.Dim), make([]int32, n)
	got, want := make([]float32, p), make([]float32, p)
	mup.Grad(w, x, y, n, got)
	mlp.Grad(divided(w), x, y, n, want)
	compare("gradient", got, divided(want))
	mup.HVP(w, v, x, y, n, got)
	mlp.HVP(divided(w), divided(v), x, y, n, want)
	compare("Hessian-vector product", got, divided(want))
}
