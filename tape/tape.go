// Package tape differentiates formulas over small matrices, such as the scores of a
// batch, the log-probabilities of answers or a critic of a few hundred parameters. A
// derivative is a formula again, so second derivatives need nothing of their own.
//
// Everything is float64, in the order written; sums run in index order. It is made for
// thousands of numbers and not for millions: networks belong to package train, which
// takes the gradient by its scores from here. Its API may change.
package tape

import (
	"fmt"
	"math"
)

// Value is a matrix on a tape, row by row. Operations on it append to the tape.
// Operands must be of one tape; where one of them has a side of length 1, that side is
// repeated to the other's length. Other shapes are a programmer's mistake and panic.
type Value struct {
	t *Tape
	i int32
}

// Tape remembers how values came about. The zero value is ready. It is not safe for
// concurrent use. Once a formula has been computed, Reset and the same formula again
// allocate nothing.
type Tape struct {
	nodes []node
	slabs [][]float64 // slabs[slab][used:] is free, and so are those after it
	slab  int
	used  int
	by    []int32 // scratch of Grad: for each node the gradient by it, or none
	needs []bool  // scratch of Grad: the node depends on what is asked for
	ints  []int   // those that Ints handed out since Reset
}

// node is one value and how it was computed.
type node struct {
	op         op
	a, b       int32 // operands
	rows, cols int
	k          float64 // a constant of the operation
	idx        []int   // rows or columns that it names
	data       []float64
}

// none stands for the absence of a node.
const none int32 = -1

const slabLen = 1 << 13

// room returns n numbers that live until Reset. Their values are undefined.
func (t *Tape) room(n int) []float64 {
	for {
		if t.slab == len(t.slabs) {
			t.slabs = append(t.slabs, make([]float64, max(n, slabLen)))
		}
		if s := t.slabs[t.slab]; t.used+n <= len(s) {
			t.used += n
			return s[t.used-n : t.used : t.used]
		}
		t.slab, t.used = t.slab+1, 0
	}
}

// Reset forgets all values. Their memory is used again.
func (t *Tape) Reset() { t.nodes, t.slab, t.used, t.ints = t.nodes[:0], 0, 0, t.ints[:0] }

// Ints returns n zeros that live until Reset: room for indexes.
func (t *Tape) Ints(n int) []int {
	if len(t.ints)+n > cap(t.ints) {
		t.ints = make([]int, 0, max(2*cap(t.ints), n, 1<<8)) // the values keep the old ones
	}
	at := len(t.ints)
	t.ints = t.ints[:at+n]
	clear(t.ints[at:])
	return t.ints[at : at+n : at+n]
}

// push appends a node without data and returns the room for it.
func (t *Tape) push(op op, rows, cols int, a, b int32) (Value, []float64) {
	d := t.room(rows * cols)
	t.nodes = append(t.nodes, node{op: op, a: a, b: b, rows: rows, cols: cols, data: d})
	return Value{t, int32(len(t.nodes) - 1)}, d
}

// Matrix puts numbers on the tape. They are not copied: the caller must not change them
// before Reset.
func (t *Tape) Matrix(rows, cols int, data []float64) Value {
	if len(data) != rows*cols {
		panic(fmt.Sprintf("tape: %d numbers for %d×%d", len(data), rows, cols))
	}
	t.nodes = append(t.nodes, node{op: leaf, a: none, b: none, rows: rows, cols: cols, data: data})
	return Value{t, int32(len(t.nodes) - 1)}
}

// Column is a matrix of one column.
func (t *Tape) Column(data []float64) Value { return t.Matrix(len(data), 1, data) }

// Number is a matrix of one element.
func (t *Tape) Number(x float64) Value {
	v, d := t.push(leaf, 1, 1, none, none)
	d[0] = x
	return v
}

// Full is a matrix of equal elements.
func (t *Tape) Full(rows, cols int, x float64) Value {
	v, d := t.push(leaf, rows, cols, none, none)
	if math.Float64bits(x) == 0 {
		clear(d)
		return v
	}
	for i := range d {
		d[i] = x
	}
	return v
}

func (v Value) node() *node { return &v.t.nodes[v.i] }

// Tape is the tape that v is on.
func (v Value) Tape() *Tape { return v.t }

// Rows is the number of rows.
func (v Value) Rows() int { return v.node().rows }

// Cols is the number of columns.
func (v Value) Cols() int { return v.node().cols }

// Data are the elements, row by row, only to be read. They live until Reset.
func (v Value) Data() []float64 { return v.node().data }

// Float is the only element.
func (v Value) Float() float64 {
	if n := v.node(); n.rows != 1 || n.cols != 1 {
		panic(fmt.Sprintf("tape: %d×%d is no single number", n.rows, n.cols))
	}
	return v.node().data[0]
}

// Stop is v without a derivative.
func (v Value) Stop() Value {
	n := v.node()
	return v.t.Matrix(n.rows, n.cols, n.data)
}
