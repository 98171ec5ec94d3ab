package objective

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/tape"
)

// What objectives with tensors of their own have in common.

// Memory is the name of the column that holds the state that the objective keeps for each example between batches.
const Memory = "memory"

// Set replaces the value of an existing column. If the column is one of the objective's own buffers, v is the new value
// that this rank proposes for the buffer.
func (b *Batch) Set(name string, v tape.Value) { b.columns[b.find(name)].Value = v }

// Value returns the named column of the current batch, including any change that the formula made with [Batch.Set].
func (l *Loss) Value(name string) tape.Value { return l.batch.Get(name) }

// First initializes the objective's own tensors from the current batch by calling [Def.Start].
func (l *Loss) First() { l.Start(&l.batch) }

// Answers returns the class logits of the current batch, as [Def.Answer] computes them from the model's outputs.
func (l *Loss) Answers() tape.Value { return l.Answer(&l.batch) }

// own is a tensor that begins with uniform numbers up to the given size.
func own(name string, size float64, rows, cols int) layout.Tensor {
	return layout.Tensor{Name: name, Shape: []int{rows, cols}, Len: rows * cols, Init: layout.Init{Kind: layout.Uniform, Scale: size}}
}

// grad is the derivative of a formula within a formula.
func (b *Batch) grad(y, x tape.Value) tape.Value {
	b.inner = tape.Grad(b.inner[:0], y, x)
	return b.inner[0]
}

// where are the examples of a class.
func (b *Batch) where(class int) []int {
	of := b.tape.Ints(len(b.Labels))[:0]
	for i, y := range b.Labels {
		if y == class {
			of = append(of, i)
		}
	}
	return of
}

// steered is the number value with the gradient of another.
func steered(value, by tape.Value) tape.Value { return value.Detach().Add(by.Sub(by.Detach())) }

// Carries reports whether the objective has buffers: tensors of its own that are not trained by gradients.
func (l *Loss) Carries() bool {
	return l.Own != nil && slices.ContainsFunc(l.Own(l.Hyper(), max(2, l.Classes)), func(t layout.Tensor) bool { return t.Buffer })
}

// small is a network of one hidden layer and one output: the names of its tensors.
type small struct{ w1, b1, w2, b2 string }

func network(name string) small {
	return small{name + ".w1", name + ".b1", name + ".w2", name + ".b2"}
}

func (n *small) tensors(in, hidden int) []layout.Tensor {
	of := func(n int) float64 { return 1 / math.Sqrt(float64(n)) }
	return []layout.Tensor{own(n.w1, of(in), in, hidden), own(n.b1, of(in), 1, hidden), own(n.w2, of(hidden), hidden, 1), own(n.b2, of(hidden), 1, 1)}
}

// of is the output for x, without a gradient by the network's parameters if they are fixed.
func (n *small) of(b *Batch, x tape.Value, fixed bool) tape.Value {
	w := func(name string) tape.Value {
		v := b.Get(name)
		if fixed {
			return v.Detach()
		}
		return v
	}
	return x.Dot(w(n.w1)).Add(w(n.b1)).Tanh().Dot(w(n.w2)).Add(w(n.b2))
}
