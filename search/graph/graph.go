// Package graph learns which variables drive which, as a graph without cycles, from their
// covariance alone and in one process. Element (i, j) of a matrix of effects is that of i on j.
// Jobs do the same with the objectives cosmo and colide. Its API may change.
package graph

import (
	"math"

	"gonum.org/v1/gonum/mat"
)

// Moments is XᵀX/n of n rows: their covariance, if each column has the mean 0.
func Moments(x *mat.Dense) *mat.Dense {
	var c mat.Dense
	c.Mul(x.T(), x)
	c.Scale(1/float64(x.RawMatrix().Rows), &c)
	return &c
}

// Errors counts the elements that reach threshold in one matrix and not in the other: a reversed
// edge is two.
func Errors(a, b *mat.Dense, threshold float64) (n int) {
	for i, x := range a.RawMatrix().Data {
		if math.Abs(x) >= threshold != (math.Abs(b.RawMatrix().Data[i]) >= threshold) {
			n++
		}
	}
	return n
}

// Cycles is a measure h that is 0 only for effects without a cycle. It returns h and the
// derivative by |W|, which is 0 where an edge would close no cycle.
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

// LogDet is −ln det(I − |W|).
func LogDet(w *mat.Dense) (float64, mat.Matrix) {
	m, _ := shifted(w, 1, -1, 1)
	h, _ := mat.LogDet(m)
	_ = m.Inverse(m) // singular only with a cycle, and h says so
	return -h, m.T()
}

// Polynomial is tr (I + |W|/d)^d − d.
func Polynomial(w *mat.Dense) (float64, mat.Matrix) {
	m, d := shifted(w, 1, 1/float64(w.RawMatrix().Rows), 1)
	var slope mat.Dense
	slope.Pow(m, int(d)-1)
	m.Mul(&slope, m)
	return m.Trace() - d, slope.T()
}

// Exponential is tr exp(|W|^power) − d, with power times the derivative by |W|^power.
func Exponential(power float64) Cycles {
	return func(w *mat.Dense) (float64, mat.Matrix) {
		m, d := shifted(w, 0, 1, power)
		var e mat.Dense
		e.Exp(m)
		m.Scale(power, e.T())
		return e.Trace() - d, m
	}
}
