package landscape

import (
	"math"

	"gonum.org/v1/gonum/mat"
)

// Lanczos estimates the eigenvalues of a symmetric matrix with at most k Lanczos steps from the vector probe. times
// writes the product of the matrix and v to out. ritz holds the estimates in ascending order; the extreme ones converge
// first, the largest after about ten steps. alpha and beta are the diagonal and off-diagonal of the tridiagonal matrix.
// Lanczos stops early if the Krylov space is exhausted.
func Lanczos(times func(v, out []float64), probe []float64, k int) (ritz, alpha, beta []float64) {
	k = min(k, len(probe))
	v, w := make([]float64, len(probe)), make([]float64, len(probe))
	l := length(probe)
	for i, x := range probe {
		v[i] = x / l
	}
	basis := [][]float64{v}
	for step := range k {
		v := basis[step]
		times(v, w)
		alpha = append(alpha, dot(v, w))
		for range 2 { // the second time takes away what rounding left
			for _, b := range basis {
				f := dot(b, w)
				for i := range w {
					w[i] -= f * b[i]
				}
			}
		}
		l := length(w)
		beta = append(beta, l)
		if !(l > 1e-12*math.Abs(alpha[0])) || step == k-1 {
			break
		}
		next := make([]float64, len(w))
		for i := range w {
			next[i] = w[i] / l
		}
		basis = append(basis, next)
	}
	t := mat.NewSymDense(len(alpha), nil)
	for i, a := range alpha {
		if t.SetSym(i, i, a); i > 0 {
			t.SetSym(i-1, i, beta[i-1])
		}
	}
	var e mat.EigenSym
	if !e.Factorize(t, false) { // something is not finite
		return []float64{math.NaN()}, alpha, beta
	}
	return e.Values(nil), alpha, beta
}

// Rayleigh returns the curvature along v, the Rayleigh quotient vᵀHv/|v|². times writes H·v to out.
func Rayleigh(times func(v, out []float64), v []float64) float64 {
	out := make([]float64, len(v))
	times(v, out)
	return dot(v, out) / dot(v, v)
}

// StableRate returns the largest learning rate at which gradient descent is stable, given the largest eigenvalue of the
// Hessian.
//
// Gilmer et al., "A Loss Curvature Perspective on Training Instabilities of Deep Learning
// Models", ICLR 2022, arXiv:2110.04369.
func StableRate(largest float64) float64 { return 2 / largest }
