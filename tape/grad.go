package tape

import (
	"fmt"
	"math"
	"slices"
)

// Grad appends to out the gradient of the scalar y with respect to each of xs, and returns the extended slice. The
// gradients are values on the same tape, so they can be differentiated again. The gradient is zero for a value that y
// does not depend on.
func Grad(out []Value, y Value, xs ...Value) []Value {
	t := y.t
	if n := y.node(); n.rows != 1 || n.cols != 1 {
		panic(fmt.Sprintf("tape: derivative of %d×%d numbers", n.rows, n.cols))
	}
	n := int(y.i) + 1
	t.needs, t.by = resized(t.needs, n), resized(t.by, n)
	for i := range n {
		t.needs[i], t.by[i] = false, none
	}
	for _, x := range xs {
		if int(x.i) < n {
			t.needs[x.i] = true
		}
	}
	for i := range n {
		if x := &t.nodes[i]; !t.needs[i] {
			t.needs[i] = x.op != step && (x.a != none && t.needs[x.a] || x.b != none && t.needs[x.b]) ||
				x.op == recomputed && slices.ContainsFunc(x.idx, func(i int) bool { return t.needs[i] })
		}
	}
	if t.needs[y.i] {
		t.by[y.i] = t.Number(1).i
	}
	for i := n - 1; i >= 0; i-- {
		if t.by[i] != none {
			t.back(Value{t, int32(i)}, Value{t, t.by[i]})
		}
	}
	for _, x := range xs {
		if int(x.i) < n && t.by[x.i] != none {
			out = append(out, Value{t, t.by[x.i]}.Spread(x.Rows(), x.Cols()))
			continue
		}
		out = append(out, t.Full(x.Rows(), x.Cols(), 0))
	}
	return out
}

func resized[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, 2*n)
	}
	return s[:n]
}

// wants reports whether the derivative by node i is asked for.
func (t *Tape) wants(i int32) bool { return i != none && t.needs[i] }

// give adds g to the gradient by node i, whose repeated sides it sums.
func (t *Tape) give(i int32, g Value) {
	if t.nodes[i].rows != g.Rows() {
		g = g.SumCols()
	}
	if t.nodes[i].cols != g.Cols() {
		g = g.SumRows()
	}
	if t.by[i] != none {
		g = Value{t, t.by[i]}.Add(g)
	}
	t.by[i] = g.i
}

// back hands g, the gradient by v, on to the operands of v.
func (t *Tape) back(v, g Value) {
	n := *v.node()
	if n.op == recomputed {
		t.backRecomputed(n, g)
		return
	}
	a, b := Value{t, n.a}, Value{t, n.b}
	if t.wants(n.b) {
		switch n.op {
		case add:
			t.give(n.b, g)
		case sub:
			t.give(n.b, g.Neg())
		case mul:
			t.give(n.b, g.Mul(a))
		case div:
			t.give(n.b, g.Mul(v).Div(b).Neg())
		case dot:
			t.give(n.b, a.T().Dot(g))
		case beside:
			t.give(n.b, g.Columns(a.Cols(), n.cols))
		}
	}
	if !t.wants(n.a) {
		return
	}
	switch n.op {
	case add, sub, plus:
		t.give(n.a, g)
	case mul:
		t.give(n.a, g.Mul(b))
	case div:
		t.give(n.a, g.Div(b))
	case scale:
		t.give(n.a, g.Scale(n.k))
	case exp:
		t.give(n.a, g.Mul(v))
	case log:
		t.give(n.a, g.Div(a))
	case sqrt:
		t.give(n.a, g.Mul(v.Step(0)).Div(v.Max(t.Number(math.SmallestNonzeroFloat64))).Scale(0.5))
	case pow:
		t.give(n.a, g.Mul(a.Pow(n.k-1)).Scale(n.k))
	case sigmoid:
		t.give(n.a, g.Mul(v).Mul(a.Neg().Sigmoid()))
	case softplus:
		t.give(n.a, g.Mul(a.Sigmoid()))
	case tanh:
		t.give(n.a, g.Sub(g.Mul(v).Mul(v)))
	case sin:
		t.give(n.a, g.Mul(a.Cos()))
	case cos:
		t.give(n.a, g.Mul(a.Sin()).Neg())
	case reverse:
		t.give(n.a, g.Scale(-n.k))
	case across, down:
		t.give(n.a, g.Spread(a.Rows(), a.Cols()))
	case spread:
		t.give(n.a, g)
	case lse:
		t.give(n.a, a.Sub(v).Exp().Mul(g))
	case reshape:
		t.give(n.a, g.Reshape(a.Rows(), a.Cols()))
	case transpose:
		t.give(n.a, g.T())
	case dot:
		t.give(n.a, g.Dot(b.T()))
	case pick:
		t.give(n.a, g.Spread(n.rows, 1).ScatterCols(n.idx, a.Cols()))
	case place:
		t.give(n.a, g.GatherCols(n.idx))
	case gather:
		t.give(n.a, g.Scatter(n.idx, a.Rows()))
	case scatter:
		t.give(n.a, g.Gather(n.idx))
	case beside:
		t.give(n.a, g.Columns(0, a.Cols()))
	case columns:
		t.give(n.a, g.padded(int(n.k), a.Cols()))
	case pad:
		t.give(n.a, g.Columns(int(n.k), int(n.k)+a.Cols()))
	}
}
