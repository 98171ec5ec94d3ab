// Package tape is reverse-mode automatic differentiation for small matrices, such as the logits of a batch, the
// log-probabilities of responses or a critic with a few hundred parameters. A gradient is itself a value on the tape,
// so higher derivatives need no extra code.
//
// All arithmetic is in float64 and runs in program order, and sums run in index order. The package is meant for
// thousands of elements, not millions: networks belong in package train, which takes the gradient with respect to its
// logits from this package.
package tape

import (
	"errors"
	"fmt"
	"math"
)

// Value is a row-major matrix on a tape. Every operation on it is recorded on that tape. Operands must be on the same
// tape. A dimension of length 1 is broadcast to the length of the other operand; any other mismatch of shapes panics.
type Value struct {
	t *Tape
	i int32
}

// Tape records the operations that produced each value, so that [Grad] can differentiate them. The zero value is ready
// to use. A Tape is not safe for concurrent use. Repeating a computation after Reset allocates nothing.
type Tape struct {
	nodes  []node
	slabs  [][]float64 // slabs[slab][used:] is free, and so are those after it
	slab   int
	used   int
	by     []int32 // scratch of Grad: for each node the gradient by it, or none
	needs  []bool  // scratch of Grad: the node depends on what is asked for
	ints   []int   // those that Ints handed out since Reset
	inner  *Tape   // the tape on which Recompute runs its function
	budget *int64  // bytes that this tape and its inner tapes may still allocate; nil means no limit
}

// node is one value and how it was computed.
type node struct {
	op         op
	a, b       int32 // operands
	rows, cols int
	k          float64 // a constant of the operation
	idx        []int   // rows or columns that it names
	data       []float64
	f          func(xs ...Value) Value // the function of Recompute
}

// none stands for the absence of a node.
const none int32 = -1

const slabLen = 1 << 13

// ErrLimit is the value with which an operation panics if it would exceed the tape's [Tape.Limit].
var ErrLimit = errors.New("tape: memory limit exceeded")

// Limit bounds the bytes that the tape may allocate from now on.
func (t *Tape) Limit(bytes int64) { t.budget, t.inner = &bytes, nil }

// room returns n numbers that live until Reset. Their values are undefined.
func (t *Tape) room(n int) []float64 {
	for {
		if t.slab == len(t.slabs) {
			t.slabs = append(t.slabs, nil)
		}
		if old := len(t.slabs[t.slab]); t.used == 0 && old < max(n, 1) {
			if t.budget != nil {
				if *t.budget -= 8 * int64(max(n, slabLen)-old); *t.budget < 0 {
					panic(ErrLimit)
				}
			}
			t.slabs[t.slab] = make([]float64, max(n, slabLen))
		}
		if s := t.slabs[t.slab]; t.used+n <= len(s) {
			t.used += n
			return s[t.used-n : t.used : t.used]
		}
		t.slab, t.used = t.slab+1, 0
	}
}

// Reset discards all values on the tape and keeps their memory for reuse.
func (t *Tape) Reset() { t.nodes, t.slab, t.used, t.ints = t.nodes[:0], 0, 0, t.ints[:0] }

// Ints returns a zeroed scratch slice for n indexes, which is valid until Reset.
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

// Matrix returns a rows×cols value with the elements data, in row-major order. It does not copy data, so the caller
// must not change it before Reset.
func (t *Tape) Matrix(rows, cols int, data []float64) Value {
	if len(data) != rows*cols {
		panic(fmt.Sprintf("tape: %d numbers for %d×%d", len(data), rows, cols))
	}
	t.nodes = append(t.nodes, node{op: leaf, a: none, b: none, rows: rows, cols: cols, data: data})
	return Value{t, int32(len(t.nodes) - 1)}
}

// Column returns a column vector with the elements data, which it does not copy.
func (t *Tape) Column(data []float64) Value { return t.Matrix(len(data), 1, data) }

// Number returns a 1×1 matrix that holds x.
func (t *Tape) Number(x float64) Value {
	v, d := t.push(leaf, 1, 1, none, none)
	d[0] = x
	return v
}

// Full returns a rows×cols matrix in which every element is x.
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

// Tape returns the tape that v is recorded on.
func (v Value) Tape() *Tape { return v.t }

// Rows returns the number of rows.
func (v Value) Rows() int { return v.node().rows }

// Cols returns the number of columns.
func (v Value) Cols() int { return v.node().cols }

// Data returns the elements in row-major order. The slice is read-only and valid until the tape is reset.
func (v Value) Data() []float64 { return v.node().data }

// Float returns the element of a 1×1 matrix. It panics for any other shape.
func (v Value) Float() float64 {
	if n := v.node(); n.rows != 1 || n.cols != 1 {
		panic(fmt.Sprintf("tape: %d×%d is no single number", n.rows, n.cols))
	}
	return v.node().data[0]
}

// Detach returns a value with the elements of v through which no gradient flows.
func (v Value) Detach() Value {
	n := v.node()
	return v.t.Matrix(n.rows, n.cols, n.data)
}
