// Package graph learns a directed acyclic graph of causal effects between variables from their covariance, in a single
// process. Element (i, j) of a matrix of effects is the effect of variable i on variable j. Distributed jobs do the
// same with the objectives cosmo and colide.
package graph

import (
	"math"

	"gonum.org/v1/gonum/mat"
)

// Moments returns XᵀX/n for the n rows of x. This is their covariance if every column has the mean 0.
func Moments(x *mat.Dense) *mat.Dense {
	var c mat.Dense
	c.Mul(x.T(), x)
	c.Scale(1/float64(x.RawMatrix().Rows), &c)
	return &c
}

// Errors returns the number of edges in which the graphs a and b differ. An edge is an element whose magnitude is at
// least threshold. A reversed edge counts twice.
func Errors(a, b *mat.Dense, threshold float64) (n int) {
	for i, x := range a.RawMatrix().Data {
		if math.Abs(x) >= threshold != (math.Abs(b.RawMatrix().Data[i]) >= threshold) {
			n++
		}
	}
	return n
}

// Cycles is an acyclicity function. It returns h, which is 0 only if the weighted adjacency matrix w has no cycle, and
// the derivative of h with respect to |W|, which is 0 where an edge would not close a cycle.
type Cycles func(w *mat.Dense) (h float64, slope mat.Matrix)

// LogDet is the [Cycles] function −ln det(I − |W|).
func LogDet(w *mat.Dense) (float64, mat.Matrix) {
	m := new(mat.Dense)
	m.Apply(func(i, j int, x float64) float64 {
		if i == j {
			return 1 - math.Abs(x)
		}
		return -math.Abs(x)
	}, w)
	h, _ := mat.LogDet(m)
	_ = m.Inverse(m) // singular only with a cycle, and h says so
	return -h, m.T()
}
