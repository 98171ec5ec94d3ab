package client

import (
	impl "tributary/internal/client"
	"tributary/layout"
)

// Rows accumulates a row-sparse gradient, as of embedding tables, for a [Contribution]. Gradients for the same row are
// summed, and a row that was added with a zero gradient still counts as touched. Rows can be reused once its
// contribution is applied. It is not safe for concurrent use.
type Rows impl.Rows

// NewRows returns an empty gradient for a model.
func NewRows(l *layout.Layout) *Rows { return (*Rows)(impl.NewRows(l)) }

// Add adds g to the gradient of one row of the named tensor. A row is one index of the first dimension; a vector has
// the single row 0. Add does not retain g.
func (r *Rows) Add(tensor string, row int, g []float32) error {
	return (*impl.Rows)(r).Add(tensor, row, g)
}

// Gradient returns the dense gradient and the sorted parameter ranges that were touched, for Contribution.Grad and
// Contribution.Runs. r owns both slices.
func (r *Rows) Gradient() (grad []float32, runs []layout.Range) {
	return (*impl.Rows)(r).Gradient()
}

// Reset empties r, in time proportional to what it held.
func (r *Rows) Reset() { (*impl.Rows)(r).Reset() }
