package tape

import (
	"fmt"
	"math"
)

// op is an operation. [Tape.back] has the derivative of each.
type op uint8

const (
	leaf op = iota
	add
	sub
	mul
	div
	scale // by k
	plus  // k
	exp
	log
	sqrt
	pow // to the power k
	sigmoid
	softplus
	tanh
	sin
	cos
	step    // 1 above k, else 0
	reverse // itself, with the gradient times −k
	across  // sums of rows
	down    // sums of columns
	spread  // repeated to rows×cols
	lse     // logarithm of the sum of exponentials of each row
	transpose
	dot
	pick   // the element idx[i] of row i
	place  // the transpose of pick
	gather // the rows idx
	scatter
	beside  // columns of a, then those of b
	columns // from k on
	pad     // the transpose of columns
	reshape
	recomputed // f of the nodes idx
)

// binary computes an operation on two operands element by element.
func binary(o op, a, b Value) Value {
	x, y := a.node(), b.node()
	rows, cols := side(x, y, x.rows, y.rows), side(x, y, x.cols, y.cols)
	v, _ := a.t.push(o, rows, cols, a.i, b.i)
	x, y = a.node(), b.node() // push may have moved them
	byRows(v.node(), x, y, func(d, x, y *node, lo, hi int) {
		if len(x.data) == len(d.data) && len(y.data) == len(d.data) {
			lo, hi = lo*d.cols, hi*d.cols
			elements(d.op, d.data[lo:hi], x.data[lo:hi], y.data[lo:hi])
			return
		}
		for i := lo; i < hi; i++ {
			elements(d.op, d.row(i), x.row(i), y.row(i))
		}
	})
	return v
}

// side is the length of a side of the result.
func side(x, y *node, a, b int) int {
	switch {
	case a == b, b == 1:
		return a
	case a == 1:
		return b
	}
	panic(fmt.Sprintf("tape: %d×%d and %d×%d", x.rows, x.cols, y.rows, y.cols))
}

// row is row i, of which a single one counts for all.
func (n *node) row(i int) []float64 {
	if n.rows == 1 {
		i = 0
	}
	return n.data[i*n.cols : (i+1)*n.cols]
}

// elements computes d = x o y, where x or y may be a single number.
func elements(o op, d, x, y []float64) {
	if len(d) == 0 {
		return
	}
	switch {
	case len(x) == len(d) && len(y) == len(d):
		x, y = x[:len(d)], y[:len(d)]
		switch o {
		case add:
			for i := range d {
				d[i] = x[i] + y[i]
			}
		case sub:
			for i := range d {
				d[i] = x[i] - y[i]
			}
		case mul:
			for i := range d {
				d[i] = x[i] * y[i]
			}
		case div:
			for i := range d {
				d[i] = x[i] / y[i]
			}
		}
	case len(x) == len(d):
		c := y[0]
		switch x = x[:len(d)]; o {
		case add:
			for i := range d {
				d[i] = x[i] + c
			}
		case sub:
			for i := range d {
				d[i] = x[i] - c
			}
		case mul:
			for i := range d {
				d[i] = x[i] * c
			}
		case div:
			for i := range d {
				d[i] = x[i] / c
			}
		}
	default:
		c := x[0]
		switch y = y[:len(d)]; o {
		case add:
			for i := range d {
				d[i] = c + y[i]
			}
		case sub:
			for i := range d {
				d[i] = c - y[i]
			}
		case mul:
			for i := range d {
				d[i] = c * y[i]
			}
		case div:
			for i := range d {
				d[i] = c / y[i]
			}
		}
	}
}

// Add returns a + b, element by element.
func (a Value) Add(b Value) Value { return binary(add, a, b) }

// Sub returns a − b, element by element.
func (a Value) Sub(b Value) Value { return binary(sub, a, b) }

// Mul returns a·b, element by element.
func (a Value) Mul(b Value) Value { return binary(mul, a, b) }

// Div returns a/b, element by element.
func (a Value) Div(b Value) Value { return binary(div, a, b) }

// unary computes an operation with a constant on every element.
func unary(o op, a Value, k float64, f func(float64) float64) Value {
	n := a.node()
	v, d := a.t.push(o, n.rows, n.cols, a.i, none)
	v.node().k = k
	for i, x := range a.node().data {
		d[i] = f(x)
	}
	return v
}

// Scale returns k·a.
func (a Value) Scale(k float64) Value {
	n := a.node()
	v, d := a.t.push(scale, n.rows, n.cols, a.i, none)
	v.node().k = k
	elements(mul, d, a.node().data, []float64{k})
	return v
}

// Neg returns −a.
func (a Value) Neg() Value { return a.Scale(-1) }

// Plus returns a with the constant k added to each element.
func (a Value) Plus(k float64) Value {
	n := a.node()
	v, d := a.t.push(plus, n.rows, n.cols, a.i, none)
	elements(add, d, a.node().data, []float64{k})
	return v
}

// Exp returns eᵃ, element by element.
func (a Value) Exp() Value {
	v, _ := a.t.push(exp, a.node().rows, a.node().cols, a.i, none)
	byRows(v.node(), a.node(), nil, func(d, a, _ *node, lo, hi int) {
		for i := lo * d.cols; i < hi*d.cols; i++ {
			d.data[i] = math.Exp(a.data[i])
		}
	})
	return v
}

// Log returns the natural logarithm of each element.
func (a Value) Log() Value { return unary(log, a, 0, math.Log) }

// Sqrt returns the square root of each element. Its derivative at 0 is defined as 0.
func (a Value) Sqrt() Value { return unary(sqrt, a, 0, math.Sqrt) }

// Pow returns aᵏ, element by element, for a ≥ 0.
func (a Value) Pow(k float64) Value {
	return unary(pow, a, k, func(x float64) float64 { return math.Pow(x, k) })
}

// Sigmoid returns 1/(1 + e⁻ᵃ), element by element.
func (a Value) Sigmoid() Value { return unary(sigmoid, a, 0, logistic) }

func logistic(x float64) float64 {
	e := math.Exp(-math.Abs(x))
	if x < 0 {
		return e / (1 + e)
	}
	return 1 / (1 + e)
}

// Softplus returns ln(1 + eᵃ), element by element.
func (a Value) Softplus() Value {
	return unary(softplus, a, 0, func(x float64) float64 { return max(x, 0) + math.Log1p(math.Exp(-math.Abs(x))) })
}

// Tanh returns the hyperbolic tangent of each element.
func (a Value) Tanh() Value { return unary(tanh, a, 0, math.Tanh) }

// Sin returns the sine of each element.
func (a Value) Sin() Value { return unary(sin, a, 0, math.Sin) }

// Cos returns the cosine of each element.
func (a Value) Cos() Value { return unary(cos, a, 0, math.Cos) }

// Step returns 1 where a > k and 0 elsewhere. No gradient flows through it.
func (a Value) Step(k float64) Value {
	return unary(step, a, k, func(x float64) float64 {
		if x > k {
			return 1
		}
		return 0
	})
}

// Above returns max(a − k, 0), element by element, so Above(0) is ReLU. Its derivative at k is 0.
func (a Value) Above(k float64) Value { return a.Plus(-k).Mul(a.Step(k)) }

// Abs returns the absolute value of each element. Its derivative at 0 is 0.
func (a Value) Abs() Value { return a.Mul(a.Sign()) }

// Sign returns 1, 0 or −1 according to the sign of each element. No gradient flows through it.
func (a Value) Sign() Value { return a.Step(0).Sub(a.Neg().Step(0)) }

// Max returns the element-wise maximum of a and b. Where they are equal, the gradient goes to a.
func (a Value) Max(b Value) Value {
	more := b.Sub(a)
	return a.Add(more.Mul(more.Step(0)))
}

// Min returns the element-wise minimum of a and b. Where they are equal, the gradient goes to a.
func (a Value) Min(b Value) Value {
	less := a.Sub(b)
	return a.Sub(less.Mul(less.Step(0)))
}

// Clip clamps each element to [lo, hi]. The gradient also flows through elements that equal a limit.
func (a Value) Clip(lo, hi float64) Value {
	return a.Sub(a.Above(hi)).Add(a.Neg().Above(-lo))
}

// Reverse is a gradient reversal layer: it returns a unchanged and multiplies the gradient by −k. The parameters behind
// a therefore maximise the loss that all other parameters minimise.
func (a Value) Reverse(k float64) Value {
	return unary(reverse, a, k, func(x float64) float64 { return x })
}

// SumRows returns a column vector that holds the sum of each row of a.
func (a Value) SumRows() Value {
	v, _ := a.t.push(across, a.node().rows, 1, a.i, none)
	byRows(v.node(), a.node(), nil, func(d, a, _ *node, lo, hi int) {
		for i := lo; i < hi; i++ {
			var sum float64
			for _, x := range a.row(i) {
				sum += x
			}
			d.data[i] = sum
		}
	})
	return v
}

// SumCols returns a row vector that holds the sum of each column of a.
func (a Value) SumCols() Value {
	v, d := a.t.push(down, 1, a.node().cols, a.i, none)
	clear(d)
	n := a.node()
	for i := range n.rows {
		elements(add, d, d, n.row(i))
	}
	return v
}

// Spread broadcasts a to rows×cols by repeating its dimensions of length 1.
func (a Value) Spread(rows, cols int) Value {
	if n := a.node(); n.rows == rows && n.cols == cols {
		return a
	}
	v, d := a.t.push(spread, rows, cols, a.i, none)
	n := a.node()
	if side(n, v.node(), n.rows, rows) != rows || side(n, v.node(), n.cols, cols) != cols {
		panic(fmt.Sprintf("tape: %d×%d does not repeat to %d×%d", n.rows, n.cols, rows, cols))
	}
	for i := range rows {
		row := n.row(i)
		if len(row) == cols {
			copy(d[i*cols:], row)
			continue
		}
		for j := range cols {
			d[i*cols+j] = row[0]
		}
	}
	return v
}

// Sum returns the sum of all elements.
func (a Value) Sum() Value { return a.SumRows().SumCols() }

// Mean returns the mean of all elements, or 0 if a is empty.
func (a Value) Mean() Value { return a.Sum().Scale(1 / math.Max(1, float64(len(a.Data())))) }

// Top returns a column vector that holds the maximum of each row, or 0 for an empty row. No gradient flows through it.
func (a Value) Top() Value {
	v, d := a.t.push(leaf, a.node().rows, 1, none, none)
	n := a.node()
	for i := range d {
		d[i] = greatest(n.row(i))
	}
	return v
}

func greatest(x []float64) float64 {
	if len(x) == 0 {
		return 0
	}
	top := x[0]
	for _, x := range x[1:] {
		if !(x < top) { // This is rare, and max is slow, because it orders NaN and the zeros.
			top = max(top, x)
		}
	}
	return top
}

// LogSumExp returns a column vector that holds ln Σ eᵃ of each row. Rows must not be empty.
func (a Value) LogSumExp() Value {
	v, _ := a.t.push(lse, a.node().rows, 1, a.i, none)
	byRows(v.node(), a.node(), nil, func(d, a, _ *node, lo, hi int) {
		for i := lo; i < hi; i++ {
			row := a.row(i)
			top, sum := greatest(row), 0.0
			for _, x := range row {
				sum += math.Exp(x - top)
			}
			d.data[i] = top + math.Log(sum)
		}
	})
	return v
}

// LogSoftmax returns the log-softmax of each row: a − ln Σ eᵃ.
func (a Value) LogSoftmax() Value { return a.Sub(a.LogSumExp()) }

// Softmax returns the softmax of each row: eᵃ/Σ eᵃ.
func (a Value) Softmax() Value { return a.LogSoftmax().Exp() }

// T returns the transpose of a.
func (a Value) T() Value {
	v, d := a.t.push(transpose, a.node().cols, a.node().rows, a.i, none)
	n := a.node()
	for i := range n.rows {
		for j, x := range n.row(i) {
			d[j*n.rows+i] = x
		}
	}
	return v
}

// Reshape returns a rows×cols matrix with the elements of a in the same order.
func (a Value) Reshape(rows, cols int) Value {
	v := a.t.Matrix(rows, cols, a.Data())
	v.node().op, v.node().a = reshape, a.i
	return v
}

// Dot returns the matrix product a·b.
func (a Value) Dot(b Value) Value {
	if x, y := a.node(), b.node(); x.cols != y.rows {
		panic(fmt.Sprintf("tape: product of %d×%d and %d×%d", x.rows, x.cols, y.rows, y.cols))
	}
	v, d := a.t.push(dot, a.node().rows, b.node().cols, a.i, b.i)
	clear(d)
	x, y := a.node(), b.node()
	for i := range x.rows {
		addRows(d[i*y.cols:(i+1)*y.cols], x.row(i), y.data)
	}
	return v
}

// addRows adds the rows of y to sum, each times its weight, in their order. Four at a time
// spare loads and stores.
func addRows(sum, weights, y []float64) {
	n := len(sum)
	for ; len(weights) >= 4; weights, y = weights[4:], y[4*n:] {
		w0, w1, w2, w3 := weights[0], weights[1], weights[2], weights[3]
		y0, y1, y2, y3 := y[:n], y[n:][:n], y[2*n:][:n], y[3*n:][:n]
		for j, s := range sum {
			sum[j] = s + w0*y0[j] + w1*y1[j] + w2*y2[j] + w3*y3[j]
		}
	}
	for k, w := range weights {
		for j, z := range y[k*n:][:n] {
			sum[j] += w * z
		}
	}
}

// indexed is an operation on the rows or elements that idx names. idx must not change
// before Reset.
func (a Value) indexed(o op, rows, cols int, idx []int) (Value, []float64) {
	v, d := a.t.push(o, rows, cols, a.i, none)
	v.node().idx = idx
	return v, d
}

// GatherCols selects one element from each row, like torch.gather along dimension 1. It returns a column vector whose
// element i is a[i, idx[i]].
func (a Value) GatherCols(idx []int) Value {
	v, d := a.indexed(pick, a.node().rows, 1, idx)
	n := a.node()
	for i := range d {
		d[i] = n.row(i)[within(idx, i, n.cols)]
	}
	return v
}

// within returns idx[i], and panics unless it is a valid index for cols columns.
func within(idx []int, i, cols int) int {
	if uint(idx[i]) >= uint(cols) {
		panic(outside{i, idx[i], cols})
	}
	return idx[i]
}

// outside is the panic value for an index out of range, such as a label beyond the classes.
type outside struct{ row, index, cols int }

func (e outside) Error() string {
	return fmt.Sprintf("tape: row %d has the label or index %d, and there are %d columns", e.row, e.index, e.cols)
}

// ScatterCols returns a matrix with cols columns that holds element i of the column vector a at [i, idx[i]], and zeros
// elsewhere.
func (a Value) ScatterCols(idx []int, cols int) Value {
	v, d := a.indexed(place, a.node().rows, cols, idx)
	clear(d)
	for i, x := range a.node().data {
		d[i*cols+within(idx, i, cols)] = x
	}
	return v
}

// Gather returns a matrix whose row i is row idx[i] of a. Indexes may repeat.
func (a Value) Gather(idx []int) Value {
	v, d := a.indexed(gather, len(idx), a.node().cols, idx)
	n := a.node()
	if n.cols == 1 {
		for i, from := range idx {
			d[i] = n.data[from]
		}
		return v
	}
	for i, from := range idx {
		copy(d[i*n.cols:(i+1)*n.cols], n.data[from*n.cols:(from+1)*n.cols])
	}
	return v
}

// Scatter returns a matrix with the given number of rows: it starts from zeros and adds row i of a to row idx[i].
func (a Value) Scatter(idx []int, rows int) Value {
	v, d := a.indexed(scatter, rows, a.node().cols, idx)
	clear(d)
	n := a.node()
	if n.cols == 1 {
		for i, x := 0, n.data; i < len(idx); { // the sum of a run stays in a register
			to, sum := idx[i], d[idx[i]]
			for ; i < len(idx) && idx[i] == to; i++ {
				sum += x[i]
			}
			d[to] = sum
		}
		return v
	}
	for i, to := range idx {
		row := d[to*n.cols : (to+1)*n.cols]
		elements(add, row, row, n.row(i))
	}
	return v
}

// ConcatCols concatenates a and b horizontally: the result has the columns of a, followed by the columns of b.
func (a Value) ConcatCols(b Value) Value {
	x, y := a.node(), b.node()
	if x.rows != y.rows {
		panic(fmt.Sprintf("tape: %d×%d beside %d×%d", x.rows, x.cols, y.rows, y.cols))
	}
	v, d := a.t.push(beside, x.rows, x.cols+y.cols, a.i, b.i)
	x, y = a.node(), b.node()
	for i := range x.rows {
		at := d[i*(x.cols+y.cols):]
		copy(at, x.data[i*x.cols:(i+1)*x.cols])
		copy(at[x.cols:], y.data[i*y.cols:(i+1)*y.cols])
	}
	return v
}

// Columns returns the columns of a from index lo up to, but not including, hi.
func (a Value) Columns(lo, hi int) Value {
	v, d := a.t.push(columns, a.node().rows, hi-lo, a.i, none)
	v.node().k = float64(lo)
	n := a.node()
	for i := range n.rows {
		copy(d[i*(hi-lo):(i+1)*(hi-lo)], n.data[i*n.cols+lo:i*n.cols+hi])
	}
	return v
}

// padded is a matrix of zeros with a from column lo on.
func (a Value) padded(lo, cols int) Value {
	v, d := a.t.push(pad, a.node().rows, cols, a.i, none)
	v.node().k = float64(lo)
	clear(d)
	n := a.node()
	for i := range n.rows {
		copy(d[i*cols+lo:], n.data[i*n.cols:(i+1)*n.cols])
	}
	return v
}
