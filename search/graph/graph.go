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

// shifted is diagonal·I + factor·|W|^power.
func shifted(w *mat.Dense, diagonal, factor, power float64) (m *mat.Dense, d float64) {
	m = new(mat.Dense)
	m.Apply(func(i, j int, x float64) float64 {
		if x = factor * math.Pow(math.Abs(x), power); i == j {
			x += diagonal
		}
		return x
	}, w)
	return m, float64(w.RawMatrix().Rows)
}

// LogDet is the [Cycles] function −ln det(I − |W|).
func LogDet(w *mat.Dense) (float64, mat.Matrix) {
	m, _ := shifted(w, 1, -1, 1)
	h, _ := mat.LogDet(m)
	_ = m.Inverse(m) // singular only with a cycle, and h says so
	return -h, m.T()
}

// Polynomial is the [Cycles] function tr (I + |W|/d)^d − d, for d variables.
//
// Deprecated: [LogDet] is the function that the authors of [Topo] use.
func Polynomial(w *mat.Dense) (float64, mat.Matrix) {
	m, d := shifted(w, 1, 1/float64(w.RawMatrix().Rows), 1)
	var slope mat.Dense
	slope.Pow(m, int(d)-1)
	m.Mul(&slope, m)
	return m.Trace() - d, slope.T()
}

// Exponential returns the [Cycles] function tr exp(|W|^power) − d, for d variables. Its slope is power times the
// derivative with respect to |W|^power.
//
// Deprecated: [LogDet] is the function that the authors of [Topo] use.
func Exponential(power float64) Cycles {
	return func(w *mat.Dense) (float64, mat.Matrix) {
		m, d := shifted(w, 0, 1, power)
		var e mat.Dense
		e.Exp(m)
		m.Scale(power, e.T())
		return e.Trace() - d, m
	}
}
