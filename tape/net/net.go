// Package net gives formulas on a tape named parameters, so that a small network is written once:
// taking it declares its tensors, and gives their gradients. Its API may change.
package net

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/tape"
)

// Weights are the values of tensors by name. One that is missing is 0.
type Weights map[string][]float64

// Net is a tape with parameters. It is not safe for concurrent use.
type Net struct {
	tape.Tape
	Weights Weights
	// Tensors are those that formulas have asked for.
	Tensors []layout.Tensor
	values  []tape.Value
}

// Param is a tensor. start says what it begins with in a job.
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

// Constant is the start of a tensor of equal elements.
func Constant(x float64) layout.Init { return layout.Init{Kind: layout.Constant, Scale: x} }

// Uniform is the usual start of weights with so many inputs.
func Uniform(inputs int) layout.Init {
	return layout.Init{Kind: layout.Uniform, Scale: 1 / math.Sqrt(float64(inputs))}
}

// Times is x·Wᵀ with the tensor PREFIXweight.
func (n *Net) Times(prefix string, x tape.Value, out int) tape.Value {
	return x.Dot(n.Param(prefix+"weight", out, x.Cols(), Uniform(x.Cols())).T())
}

// Linear is Times plus the tensor PREFIXbias.
func (n *Net) Linear(prefix string, x tape.Value, out int) tape.Value {
	return n.Times(prefix, x, out).Add(n.Param(prefix+"bias", 1, out, Uniform(x.Cols())))
}

// Rows is a constant matrix.
func (n *Net) Rows(rows ...[]float64) tape.Value {
	return n.Matrix(len(rows), len(rows[0]), slices.Concat(rows...))
}

// Gradients are those of a number by all tensors that were asked for.
func (n *Net) Gradients(loss tape.Value) Weights {
	all := Weights{}
	for i, g := range tape.Grad(nil, loss, n.values...) {
		all[n.Tensors[i].Name] = g.Data()
	}
	return all
}
