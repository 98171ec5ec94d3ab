package train

import (
	"fmt"
	"math"

	"tributary/layout"
)

// chunk is the number of examples that are processed at a time. Larger batches are split, so that evaluating a whole
// data set needs no more memory than a training batch.
const chunk = 64

// dual is a dual number: a quantity v and, in a Hessian-vector product, its directional derivative r, which is R{v} in
// Pearlmutter's notation. r is nil outside such products, and for quantities that do not depend on the parameters.
type dual struct{ v, r []float32 }

func (d dual) cut(part layout.Range) dual {
	d.v = d.v[part.Lo:part.Hi]
	if d.r != nil {
		d.r = d.r[part.Lo:part.Hi]
	}
	return d
}

// layer is one layer of a network. x and dx hold n inputs, and y and dy hold n outputs, all row by row. p holds all of
// the network's parameters. If p.r is set, every method also computes derivatives in the direction p.r. The field r is
// then set in all arguments, except in the first layer's x.
type layer interface {
	// outLen returns the number of the layer's outputs per example.
	outLen() int

	// reserve allocates the layer's workspace for n examples.
	reserve(n int)

	// forward overwrites y.
	forward(p, x, y dual, n int)

	// backward overwrites dx, unless dx.v is nil. It adds the gradient or, if p.r is set, the gradient's derivative to
	// the layer's part of grad. It must follow a call of forward with the same p, x and y, and may overwrite dy.
	backward(p, x, y, dy, dx dual, grad []float32, n int)
}

// network is a chain of layers followed by the cross-entropy of a softmax, or by the squared error.
type network struct {
	name         string
	dim, classes int // per example, the number of the first layer's inputs and of the last layer's outputs
	answers      int // the number of classes in the data; it equals classes unless the loss has [Featured.Outputs]
	layers       []layer
	tensors      []layout.Tensor
	params       int  // the number of the layers' parameters
	loss         Loss // nil: cross-entropy
	continuous   bool // The squared error replaces the cross-entropy.
	featured     bool // whether the loss needs the input of the last layer; see [Featured.Sees]

	copies *transformedCopies // nil unless the loss is a [Transformer] with copies

	// The fields all and byAll hold the scores of a whole batch and the gradient with respect to them, for a loss that
	// needs them at once. ownGrad holds the gradient for the loss's own parameters in a Hessian-vector product.
	all, byAll dual
	ownGrad    []float32
	scored     Scored // the argument of [Loss.Take]

	byInputs []float32 // receives the gradient with respect to the inputs during ByInputs; otherwise nil
	waste    []float32 // receives a gradient with respect to the parameters that the caller does not need

	// act holds each layer's output, and the field by holds the loss's gradient with respect to that output. room is
	// the number of examples that both have space for. Their fields r are nil until the first Hessian-vector product.
	room    int
	act, by []dual
}

// Name returns the network's name.
func (m *network) Name() string { return m.name }

// Tensors returns the tensors of the network's parameter vector.
func (m *network) Tensors() []layout.Tensor { return m.tensors }

// Grad writes the gradient of the loss on n examples to grad, and returns the loss and the number of correct
// predictions. That number is 0 if the network has a custom loss.
func (m *network) Grad(params, x []float32, y []int32, n int, grad []float32) (loss float64, correct int) {
	want("elements of the gradient", len(grad), m.total())
	clear(grad)
	if m.loss != nil {
		want("labels", len(y), n)
		return m.descend(dual{v: params}, x, y, n, grad), 0
	}
	return m.plainLoss(params, x, y, n, grad)
}

// Eval returns the cross-entropy loss and the number of correct predictions on n examples, without computing a
// gradient.
func (m *network) Eval(params, x []float32, y []int32, n int) (loss float64, correct int) {
	return m.plainLoss(params, x, y, n, nil)
}

// plainLoss implements Grad or, if grad is nil, Eval.
func (m *network) plainLoss(params, x []float32, y []int32, n int, grad []float32) (loss float64, correct int) {
	want("labels", len(y), n)
	m.scoreCopies(params, x, n)
	m.run(dual{v: params}, x, n, grad, func(lo, hi int, scores, by dual) {
		if grad == nil {
			m.showCopies(lo, hi)
			scores.v = m.answer(params, scores.v)
		}
		if m.continuous {
			loss += squaredError(scores.v, y[lo:hi], by.v, 1/float64(n))
			return
		}
		l, c := crossEntropy(scores.v, y[lo:hi], m.answers, by.v, 1/float64(n))
		loss += l
		correct += c
	})
	return loss / math.Max(1, float64(n)), correct
}

// HVP writes to out the product of the vector v with the Hessian of the loss on n examples.
func (m *network) HVP(params, v, x []float32, y []int32, n int, out []float32) {
	want("elements of the vector", len(v), m.total())
	want("elements of the product", len(out), m.total())
	want("labels", len(y), n)
	clear(out)
	if m.loss != nil {
		m.descend(dual{params, v}, x, y, n, out)
		return
	}
	m.run(dual{params, v}, x, n, out, func(lo, hi int, scores, by dual) {
		if m.continuous {
			squaredError(scores.v, y[lo:hi], by.v, 1/float64(n))
			squaredErrorAlong(scores, by.r, 1/float64(n))
			return
		}
		crossEntropy(scores.v, y[lo:hi], m.classes, by.v, 1/float64(n))
		softmaxAlong(scores, m.classes, by.r, 1/float64(n))
	})
}

// run passes the n examples through the network, chunk by chunk. For each chunk it calls the function top with the
// indices of the chunk's examples, lo to hi, and their logits. Unless grad is nil, top must write the loss's gradient
// with respect to those logits to its last argument; run back-propagates that gradient and adds the result to grad. If
// p.r is set, all values also carry derivatives in the direction p.r, and grad gets the Hessian-vector product.
func (m *network) run(p dual, x []float32, n int, grad []float32, top func(lo, hi int, scores, by dual)) {
	want("parameters", len(p.v), m.total())
	want("inputs", len(x), n*m.dim)
	m.reserve(min(n, chunk), p.r != nil)
	for lo := 0; lo < n; lo += chunk {
		hi := min(lo+chunk, n)
		xs := dual{v: x[lo*m.dim : hi*m.dim]}
		scores, by := m.forward(p, xs, hi-lo), dual{}
		if grad == nil {
			top(lo, hi, scores, by)
			continue
		}
		by = m.rows(m.by, len(m.layers)-1, hi-lo, p)
		top(lo, hi, scores, by)
		dx := dual{}
		if m.byInputs != nil {
			dx.v = m.byInputs[lo*m.dim : hi*m.dim]
		}
		m.backward(p, xs, dx, grad, hi-lo)
	}
}

// want panics unless a slice has the expected length.
func want(what string, got, want int) {
	if got != want {
		panic(fmt.Sprintf("train: %d %s, want %d", got, what, want))
	}
}

// reserve allocates workspace for n examples. If the argument along is true, that includes the directional derivatives
// of a Hessian-vector product.
func (m *network) reserve(n int, along bool) {
	if n > m.room {
		m.room, m.act, m.by = n, make([]dual, len(m.layers)), make([]dual, len(m.layers))
		for i, l := range m.layers {
			m.act[i].v, m.by[i].v = make([]float32, n*l.outLen()), make([]float32, n*l.outLen())
			l.reserve(n)
		}
	}
	if along && m.room > 0 && m.act[0].r == nil {
		for i, l := range m.layers {
			m.act[i].r, m.by[i].r = make([]float32, m.room*l.outLen()), make([]float32, m.room*l.outLen())
		}
	}
}

// rows returns the part of work[i], a buffer of layer i, that n examples use. Its field r is nil if p.r is nil.
func (m *network) rows(work []dual, i, n int, p dual) dual {
	d := work[i]
	if p.r == nil {
		d.r = nil
	}
	return d.cut(layout.Range{Hi: n * m.layers[i].outLen()})
}

// forward returns the scores of n examples, n×classes.
func (m *network) forward(p, x dual, n int) dual {
	for i, l := range m.layers {
		y := m.rows(m.act, i, n, p)
		l.forward(p, x, y, n)
		x = y
	}
	return x
}

// backward back-propagates through all layers. The argument first receives the gradient with respect to the inputs x,
// unless first.v is nil.
func (m *network) backward(p, x, first dual, grad []float32, n int) {
	for i := len(m.layers) - 1; i >= 0; i-- {
		in, dx := x, first
		if i > 0 {
			in, dx = m.rows(m.act, i-1, n, p), m.rows(m.by, i-1, n, p)
		}
		m.layers[i].backward(p, in, m.rows(m.act, i, n, p), m.rows(m.by, i, n, p), dx, grad, n)
	}
}

// kaiming returns the bound of the uniform distribution for weights with fanIn inputs. It follows He et al., "Delving
// deep into rectifiers", ICCV 2015, with the gain of 1/√3 that PyTorch uses for its linear and convolution layers.
func kaiming(fanIn int) float64 { return 1 / math.Sqrt(float64(fanIn)) }
