package tape

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

// formulas of two matrices: every operation, with repeated sides. Points where a formula
// has a kink are out of reach of the differences that the test takes.
var formulas = []struct {
	name   string
	shapes [4]int // rows and columns of a and b
	of     func(a, b Value) Value
}{
	{"add", [4]int{3, 4, 3, 4}, Value.Add},
	{"add a row", [4]int{3, 4, 1, 4}, Value.Add},
	{"sub a column", [4]int{3, 4, 3, 1}, Value.Sub},
	{"a column sub a row", [4]int{3, 1, 1, 4}, Value.Sub},
	{"mul", [4]int{3, 4, 3, 4}, Value.Mul},
	{"a number mul", [4]int{1, 1, 3, 4}, Value.Mul},
	{"div", [4]int{3, 4, 3, 4}, Value.Div},
	{"a row div a column", [4]int{1, 4, 3, 1}, Value.Div},
	{"max", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Max(b).Mul(a) }},
	{"min a row", [4]int{3, 4, 1, 4}, func(a, b Value) Value { return a.Min(b).Mul(b) }},
	{"scale and plus", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Scale(3).Plus(2).Mul(b) }},
	{"exp", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Exp().Mul(b) }},
	{"log", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Log().Mul(b) }},
	{"sqrt", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Sqrt().Mul(b) }},
	{"pow", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Pow(1.7).Mul(b) }},
	{"sigmoid", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Sigmoid().Mul(b) }},
	{"softplus", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Neg().Softplus().Mul(b) }},
	{"tanh", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Tanh().Mul(b) }},
	{"sin", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Sin().Mul(b.Cos()) }},
	{"abs", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Sub(b).Abs().Mul(b) }},
	{"clip", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Clip(0.8, 1.2).Mul(b) }},
	{"across", [4]int{3, 4, 3, 1}, func(a, b Value) Value { return a.SumRows().Mul(b) }},
	{"down", [4]int{3, 4, 1, 4}, func(a, b Value) Value { return a.SumCols().Mul(b) }},
	{"spread", [4]int{1, 4, 3, 4}, func(a, b Value) Value { return a.Spread(3, 4).Mul(b) }},
	{"mean", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Mul(a).Mean().Mul(b) }},
	{"log-sum-exp", [4]int{3, 4, 3, 1}, func(a, b Value) Value { return a.LogSumExp().Mul(b) }},
	{"softmax", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Softmax().Mul(b) }},
	{"transpose", [4]int{3, 4, 4, 3}, func(a, b Value) Value { return a.T().Mul(b).Mul(b) }},
	{"reshape", [4]int{3, 4, 4, 3}, func(a, b Value) Value { return a.Reshape(4, a.Rows()).Mul(b).Exp() }},
	{"gather of a column", [4]int{3, 1, 5, 1}, func(a, b Value) Value { return a.Gather([]int{2, 0, 2, 1, 0}[:b.Rows()]).Mul(b).Exp() }},
	{"dot", [4]int{3, 4, 4, 2}, func(a, b Value) Value { return a.Dot(b).Mul(a.Dot(b)) }},
	{"pick", [4]int{3, 4, 3, 1}, func(a, b Value) Value { return a.GatherCols([]int{2, 0, 2}[:a.Rows()]).Mul(b).Exp() }},
	{"place", [4]int{3, 1, 3, 4}, func(a, b Value) Value { return a.ScatterCols([]int{2, 0, 2}[:a.Rows()], 4).Mul(b).Exp() }},
	{"gather", [4]int{3, 4, 5, 4}, func(a, b Value) Value { return a.Gather([]int{2, 0, 2, 1, 0}[:b.Rows()]).Mul(b).Exp() }},
	{"scatter", [4]int{3, 4, 2, 4}, func(a, b Value) Value { return a.Scatter([]int{1, 0, 1}[:a.Rows()], 2).Mul(b).Exp() }},
	{"beside", [4]int{3, 4, 3, 2}, func(a, b Value) Value { return a.ConcatCols(b).Exp() }},
	{"columns", [4]int{3, 4, 3, 2}, func(a, b Value) Value { return a.Columns(1, 3).Mul(b).Exp() }},
	{"reverse twice", [4]int{3, 4, 3, 4}, func(a, b Value) Value { return a.Reverse(2).Reverse(0.5).Mul(b) }},
}

func random(r *rand.Rand, n int) []float64 {
	x := make([]float64, n)
	for i := range x {
		x[i] = 0.5 + r.Float64()
	}
	return x
}

// Gradients, and gradients of gradients, agree with differences.
func TestDerivatives(t *testing.T) {
	for _, f := range formulas {
		t.Run(f.name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 2))
			s := f.shapes
			a, b := random(r, s[0]*s[1]), random(r, s[2]*s[3])
			var tp Tape
			weights := random(r, 64)
			// value is the formula as one number, and second the gradient of that along weights.
			value := func() (v, x, y Value) {
				tp.Reset()
				x, y = tp.Matrix(s[0], s[1], a), tp.Matrix(s[2], s[3], b)
				z := f.of(x, y)
				return z.Mul(tp.Matrix(z.Rows(), z.Cols(), weights[:z.Rows()*z.Cols()])).Sum(), x, y
			}
			second := func() (v, x, y Value) {
				v, x, y = value()
				g := Grad(nil, v, x, y)
				return g[0].Mul(tp.Matrix(s[0], s[1], weights[:len(a)])).Sum().Add(g[1].Mul(tp.Matrix(s[2], s[3], weights[:len(b)])).Sum()), x, y
			}
			for order, of := range []func() (Value, Value, Value){value, second} {
				v, x, y := of()
				for i, g := range Grad(nil, v, x, y) {
					got := append([]float64(nil), g.Data()...)
					want := differences([][]float64{a, b}[i], func() float64 { v, _, _ := of(); return v.Float() })
					if err := far(got, want, 1e-6); err != "" {
						t.Errorf("order %d, operand %d: %s", order+1, i, err)
					}
					v, x, y = of()
					_ = Grad(nil, v, x, y)
				}
			}
		})
	}
}

// differences is the gradient of f by x, from its values nearby.
func differences(x []float64, f func() float64) []float64 {
	const h = 1e-5
	out := make([]float64, len(x))
	for i, at := range x {
		x[i] = at + h
		up := f()
		x[i] = at - h
		out[i] = (up - f()) / (2 * h)
		x[i] = at
	}
	return out
}

func far(got, want []float64, tolerance float64) string {
	for i := range want {
		if d := math.Abs(got[i] - want[i]); !(d <= tolerance*(1+math.Abs(want[i]))) {
			return fmt.Sprintf("element %d is %v, want %v", i, got[i], want[i])
		}
	}
	return ""
}

// What a formula does not depend on has the gradient 0, and so has what was stopped.
func TestNoDependence(t *testing.T) {
	var tp Tape
	x, y := tp.Column([]float64{1, 2}), tp.Column([]float64{3, 4})
	z := x.Detach().Mul(y).Add(x.Step(1)).Sum()
	after := tp.Column([]float64{5})
	g := Grad(nil, z, x, y, after)
	for i, want := range [][]float64{{0, 0}, {1, 2}, {0}} {
		if err := far(g[i].Data(), want, 0); err != "" {
			t.Errorf("by %d: %s", i, err)
		}
	}
}

// Empty matrices have sums and gradients, too.
func TestEmpty(t *testing.T) {
	var tp Tape
	x, k := tp.Matrix(0, 3, nil), tp.Number(2)
	y := x.Mul(k).Exp().Mean().Add(k)
	g := Grad(nil, y, x, k)
	if y.Float() != 2 || len(g[0].Data()) != 0 || g[1].Float() != 1 {
		t.Errorf("value %v, gradients %v and %v", y.Float(), g[0].Data(), g[1].Data())
	}
}

// Every operation takes matrices without rows where it takes three, and has finite derivatives there.
func TestNoRows(t *testing.T) {
	for _, f := range formulas {
		if f.shapes[0] != 3 {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			var tp Tape
			s := f.shapes
			for i := range s {
				if s[i] == 3 || s[i] == 5 { // rows, and those that are gathered
					s[i] = 0
				}
			}
			x, y := tp.Full(s[0], s[1], 1), tp.Full(s[2], s[3], 1)
			v := f.of(x, y).Sum()
			first := Grad(nil, v, x, y)
			for _, g := range append(first, Grad(nil, first[0].Sum().Add(first[1].Sum()), x, y)...) {
				if sum := g.Sum().Add(v).Float(); sum-sum != 0 {
					t.Errorf("value %v, derivative %v", v.Float(), g.Data())
				}
			}
		})
	}
}

// The same formula again takes no memory.
func TestAllocations(t *testing.T) {
	var tp Tape
	z, labels, out := random(rand.New(rand.NewPCG(3, 4)), 320), make([]int, 32), make([]Value, 0, 1)
	step := func() {
		tp.Reset()
		x := tp.Matrix(32, 10, z)
		Grad(out, x.LogSoftmax().GatherCols(labels).Mean().Neg(), x)
	}
	step()
	if n := testing.AllocsPerRun(10, step); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestShapes(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("3×4 and 2×4 were added")
		}
	}()
	var tp Tape
	tp.Full(3, 4, 1).Add(tp.Full(2, 4, 1))
}
