// Package net adds named parameters to a tape, so that a small network is written only once: its forward pass declares
// the parameter tensors and also yields their gradients.
package net

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/tape"
)

// Weights maps the names of tensors to their elements. A missing tensor counts as all zeros.
type Weights map[string][]float64

// Net is a tape with named parameter tensors. It is not safe for concurrent use.
type Net struct {
	tape.Tape
	Weights Weights
	// Tensors lists the parameters that have been declared with [Net.Param].
	Tensors []layout.Tensor
	values  []tape.Value
}

// Param returns the rows×cols parameter tensor with the given name, and declares it on first use. Its elements come
// from n.Weights. start specifies how a job initializes the tensor.
func (n *Net) Param(name string, rows, cols int, start layout.Init) tape.Value {
	if i := slices.IndexFunc(n.Tensors, func(t layout.Tensor) bool { return t.Name == name }); i >= 0 {
		return n.values[i]
	}
	data := n.Weights[name]
	if data == nil {
		data = make([]float64, rows*cols)
	}
	v := n.Matrix(rows, cols, data)
	n.Tensors, n.values = append(n.Tensors, layout.Tensor{Name: name, Shape: []int{rows, cols}, Init: start}), append(n.values, v)
	return v
}

// Constant returns an initializer that sets every element of a tensor to x.
func Constant(x float64) layout.Init { return layout.Init{Kind: layout.Constant, Scale: x} }

// Uniform returns the default initializer for a layer with the given number of inputs: uniform in ±1/√inputs.
func Uniform(inputs int) layout.Init {
	return layout.Init{Kind: layout.Uniform, Scale: 1 / math.Sqrt(float64(inputs))}
}

// Times applies a linear layer without bias and with out outputs. It returns x·Wᵀ, where W is the parameter named
// prefix+"weight".
func (n *Net) Times(prefix string, x tape.Value, out int) tape.Value {
	return x.Dot(n.Param(prefix+"weight", out, x.Cols(), Uniform(x.Cols())).T())
}

// Linear applies a linear layer with out outputs: [Net.Times] plus the parameter named prefix+"bias".
func (n *Net) Linear(prefix string, x tape.Value, out int) tape.Value {
	return n.Times(prefix, x, out).Add(n.Param(prefix+"bias", 1, out, Uniform(x.Cols())))
}

// Rows returns a constant matrix with the given rows.
func (n *Net) Rows(rows ...[]float64) tape.Value {
	return n.Matrix(len(rows), len(rows[0]), slices.Concat(rows...))
}

// Gradients returns the gradient of the scalar loss with respect to every declared parameter, by name.
func (n *Net) Gradients(loss tape.Value) Weights {
	all := Weights{}
	for i, g := range tape.Grad(nil, loss, n.values...) {
		all[n.Tensors[i].Name] = g.Data()
	}
	return all
}
