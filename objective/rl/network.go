package rl

import (
	"math"
	"strconv"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// network names a perceptron with ReLU among the objective's own tensors: NAME.w0, NAME.b0, …
type network string

var networkHypers = []optim.Hyper{
	count("hidden", 32, 1, 1024, "width of the hidden layers of the objective's own networks"),
	count("layers", 1, 0, 4, "hidden layers of those networks"),
}

func (n network) name(kind string, layer int) string { return string(n) + kind + strconv.Itoa(layer) }

func (n network) tensors(v optim.Values, in, out int) (all []layout.Tensor) {
	for i := range v.Int("layers") + 1 {
		width, size := v.Int("hidden"), 1/math.Sqrt(float64(in))
		if i == v.Int("layers") {
			width = out
		}
		all, in = append(all, tensor(n.name(".w", i), in, width, size), tensor(n.name(".b", i), 1, width, size)), width
	}
	return all
}

// of is the output for the rows x.
func (n network) of(b *batch, x value) value { return n.apply(b, x, b.Get) }

// fixed is of without a gradient by the network's parameters.
func (n network) fixed(b *batch, x value) value {
	return n.apply(b, x, func(name string) value { return b.Get(name).Detach() })
}

// target is of with the parameters of the shadow.
func (n network) target(b *batch, x value) value { return (objective.Target + n).fixed(b, x) }

func (n network) apply(b *batch, x value, weights func(string) value) value {
	for i := range b.Hyper.Int("layers") + 1 {
		if i > 0 {
			x = x.Mul(x.Step(0))
		}
		x = x.Dot(weights(n.name(".w", i))).Add(weights(n.name(".b", i)))
	}
	return x
}

// tensors lists some of an objective's own; nil lists none.
type tensors func(optim.Values, objective.Shape) []layout.Tensor

func (f tensors) of(v optim.Values, s objective.Shape) []layout.Tensor {
	if f == nil {
		return nil
	}
	return f(v, s)
}

// tensor begins with uniform numbers up to size.
func tensor(name string, rows, cols int, size float64) layout.Tensor {
	t := layout.Tensor{Name: name, Shape: []int{rows, cols}, Len: rows * cols}
	if size > 0 {
		t.Init = layout.Init{Kind: layout.Uniform, Scale: size}
	}
	return t
}

// buffer is a row of zeros that is not trained: it becomes the mean of what the ranks set it to.
func buffer(name string, n int) layout.Tensor {
	t := tensor(name, 1, n, 0)
	t.Buffer = true
	return t
}
