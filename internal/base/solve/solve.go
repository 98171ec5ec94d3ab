// Package solve provides the small numerical solvers that aggregation rules need. Their matrices have one row per
// contribution, so they have tens of rows and never one per parameter.
//
// Every function is deterministic: it rounds each product, adds from the lowest index up, breaks ties by the lowest
// index and takes a bounded number of steps. The same inputs therefore give the same bits on every processor
// (docs/internals/architecture.md, C18). Inputs must be finite and are not modified, and results are newly allocated.
// Matrices are symmetric unless stated otherwise.
package solve

import "math"

// Matrix is a square matrix by rows.
type Matrix [][]float64

// NewMatrix returns n × n zeros.
func NewMatrix(n int) Matrix {
	all := make([]float64, n*n)
	a := make(Matrix, n)
	for i := range a {
		a[i] = all[i*n : (i+1)*n : (i+1)*n]
	}
	return a
}

// Clone returns a copy of a.
func (a Matrix) Clone() Matrix {
	b := NewMatrix(len(a))
	for i := range a {
		copy(b[i], a[i])
	}
	return b
}

// Times is a·x.
func (a Matrix) Times(x []float64) []float64 {
	y := make([]float64, len(a))
	for i := range a {
		y[i] = Dot(a[i], x)
	}
	return y
}

// Quad returns the quadratic form xᵀ·a·x, clamped to at least 0. If a is the Gram matrix of some vectors, this is the
// squared norm of their combination with the weights x.
func (a Matrix) Quad(x []float64) float64 { return max(0, Dot(x, a.Times(x))) }

// Trace is the sum of the diagonal.
func (a Matrix) Trace() float64 {
	t := 0.0
	for i := range a {
		t += a[i][i]
	}
	return t
}

// Dot is Σ xᵢ·yᵢ.
func Dot(x, y []float64) float64 {
	s := 0.0
	for i, v := range x {
		s += float64(v * y[i])
	}
	return s
}

// Sum is Σ xᵢ.
func Sum(x []float64) float64 {
	s := 0.0
	for _, v := range x {
		s += v
	}
	return s
}

// Argmin returns the index of the first smallest value in x, or −1 if x is empty.
func Argmin(x []float64) int {
	best := -1
	for i, v := range x {
		if best < 0 || v < x[best] {
			best = i
		}
	}
	return best
}

// cholesky factors the part of a named by set as L·Lᵀ. ok is false if it is not
// positive definite to working precision: if a pivot keeps less than tiny of
// its diagonal element.
func cholesky(a Matrix, set []int, tiny float64) (l Matrix, ok bool) {
	l = NewMatrix(len(set))
	for i, p := range set {
		for j, q := range set[:i+1] {
			s := a[p][q]
			for k := range j {
				s -= float64(l[i][k] * l[j][k])
			}
			if i != j {
				l[i][j] = s / l[j][j]
				continue
			}
			if !(s > float64(tiny*a[p][p])) {
				return nil, false
			}
			l[i][i] = math.Sqrt(s)
		}
	}
	return l, true
}

// solveCholesky returns x with l·lᵀ·x = b.
func solveCholesky(l Matrix, b []float64) []float64 {
	x := append([]float64(nil), b...)
	for i := range x {
		for k := range i {
			x[i] -= float64(l[i][k] * x[k])
		}
		x[i] /= l[i][i]
	}
	for i := len(x) - 1; i >= 0; i-- {
		for k := i + 1; k < len(x); k++ {
			x[i] -= float64(l[k][i] * x[k])
		}
		x[i] /= l[i][i]
	}
	return x
}
