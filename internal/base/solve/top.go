package solve

import "math"

// TopEigenvalue returns the greatest eigenvalue of a, to a few units of its last
// digit, in a fraction of the time of [Eigen].
//
// Householder reflections make a tridiagonal (Golub and Van Loan, Matrix
// Computations, algorithm 8.3.1); bisection then counts the eigenvalues above a
// number.
func TopEigenvalue(a Matrix) float64 {
	diagonal, beside := tridiagonal(a.Clone())
	// All eigenvalues lie in the discs of Gershgorin.
	lo, hi := math.Inf(1), math.Inf(-1)
	for i, d := range diagonal {
		r := math.Abs(beside[i])
		if i+1 < len(beside) {
			r += math.Abs(beside[i+1])
		}
		lo, hi = min(lo, d-r), max(hi, d+r)
	}
	for range 100 {
		mid := lo + (hi-lo)/2
		if !(mid > lo && mid < hi) {
			break
		}
		if anyAbove(diagonal, beside, mid) {
			lo = mid
		} else {
			hi = mid
		}
	}
	return hi
}

// tridiagonal returns the diagonal and, from index 1, the elements beside it of a
// tridiagonal matrix with the eigenvalues of a, which it overwrites.
func tridiagonal(a Matrix) (diagonal, beside []float64) {
	n := len(a)
	diagonal, beside = make([]float64, n), make([]float64, n)
	for k := range n {
		diagonal[k] = a[k][k]
		if k+1 == n {
			break
		}
		x := a[k][k+1:]
		norm := math.Sqrt(Dot(x, x))
		if norm == 0 {
			continue
		}
		// v reflects x to ∓‖x‖·e₁, and the rest of a becomes a − v·wᵀ − w·vᵀ.
		v := append([]float64(nil), x...)
		beside[k+1] = -math.Copysign(norm, x[0])
		v[0] -= beside[k+1]
		rest := make(Matrix, len(v))
		for i := range rest {
			rest[i] = a[k+1+i][k+1:]
		}
		beta := 2 / Dot(v, v)
		w := rest.Times(v)
		half := float64(beta * beta * Dot(w, v) / 2)
		for i := range w {
			w[i] = float64(beta*w[i]) - float64(half*v[i])
		}
		for i := range rest {
			for j := range rest {
				rest[i][j] -= float64(v[i]*w[j]) + float64(w[i]*v[j])
			}
		}
	}
	return diagonal, beside
}

// anyAbove reports whether a tridiagonal matrix has an eigenvalue above x: whether a
// pivot of it minus x is above 0 (Sylvester's law of inertia).
func anyAbove(diagonal, beside []float64, x float64) bool {
	pivot := 1.0
	for i, d := range diagonal {
		next := d - x
		if i > 0 {
			next -= float64(beside[i] / pivot * beside[i])
		}
		if next > 0 {
			return true
		}
		if next == 0 {
			next = -math.SmallestNonzeroFloat64
		}
		pivot = next
	}
	return false
}
