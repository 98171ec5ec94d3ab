package tape

// Recompute returns f(xs...) without keeping the values that f computes on the way: [Grad] calls f again, as gradient
// checkpointing does. f receives its arguments on another tape, and must use no other values of the caller's tape.
func Recompute(f func(xs ...Value) Value, xs ...Value) Value {
	t := xs[0].t
	if t.inner == nil {
		t.inner = &Tape{budget: t.budget}
	}
	t.inner.Reset()
	arguments, operands := make([]Value, len(xs)), t.Ints(len(xs))
	for i, x := range xs {
		arguments[i], operands[i] = t.inner.Matrix(x.Rows(), x.Cols(), x.Data()), int(x.i)
	}
	y := f(arguments...)
	v, d := t.push(recomputed, y.Rows(), y.Cols(), none, none)
	copy(d, y.Data())
	v.node().idx, v.node().f = operands, f
	return v
}

// backRecomputed hands g, the gradient by the node n of [Recompute], on to the arguments of its function.
func (t *Tape) backRecomputed(n node, g Value) {
	var operands []Value
	for _, x := range n.idx {
		operands = append(operands, Value{t, int32(x)})
	}
	for i, x := range operands {
		if t.wants(x.i) {
			t.give(x.i, Recompute(func(xs ...Value) Value {
				last := len(xs) - 1
				return Grad(nil, n.f(xs[:last]...).Mul(xs[last]).Sum(), xs[i])[0]
			}, append(operands, g)...))
		}
	}
}
