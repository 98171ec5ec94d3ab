package optim

import (
	"math"

	"tributary/internal/base/vec"
)

// newtonSchulz finds the orthogonal factor of matrices, roughly: U·Vᵀ of
// G = U·Σ·Vᵀ, with singular values between about 0.7 and 1.2 in place of ones.
// With X = G/(‖G‖ + 1e-7), transposed if that makes it wide, it does five times
//
//	A = X·Xᵀ,  X ← a·X + (b·A + c·A·A)·X
//
// in the precision of T. The products are those of [vec.LargeMultiplier], whose
// bits are the same on every server.
//
// The zero value is ready for use. It keeps its memory from call to call, which
// is about twice that of the matrix, and allocates only for one that is
// larger than all before.
//
// Jordan et al., "Muon: An optimizer for hidden layers in neural networks", 2024,
// which has the coefficients; KellerJordan/Muon muon.py, in bfloat16 there.
type newtonSchulz[T Float] struct {
	x, y     []T // X and the next X
	a, aa    []T // A; A·A
	products vec.LargeMultiplier[T]
}

const (
	newtonA     = 3.4445
	newtonB     = -4.7750
	newtonC     = 2.0315
	newtonSteps = 5
	newtonEps   = 1e-7
)

// run computes the factor of g, which is rows × cols and row-major. The result
// has the same shape and is valid until the next call; g is not changed.
func (ns *newtonSchulz[T]) run(g []T, rows, cols int) []T {
	m, n := min(rows, cols), max(rows, cols)
	ns.grow(m, n)
	x, y := ns.x[:m*n], ns.y[:m*n]
	norm := math.Sqrt(vec.Dot(g, g)) + newtonEps
	for i, v := range g {
		x[i] = T(float64(v) / norm)
	}
	if rows > cols {
		vec.Transpose(y, x, rows, cols)
		x, y = y, x
	}
	a, aa := ns.a[:m*m], ns.aa[:m*m]
	for range newtonSteps {
		ns.products.Symmetric(a, x, m, n)
		ns.products.Symmetric(aa, a, m, m) // A is symmetric too, so A·A = A·Aᵀ.
		vec.Axpby(a, newtonB, a, newtonC, aa)
		// Adding a·I to b·A + c·A·A saves a pass over X.
		for i := 0; i < m*m; i += m + 1 {
			a[i] += newtonA
		}
		ns.products.Product(y, a, x, m, m, n)
		x, y = y, x
	}
	if rows > cols {
		vec.Transpose(y, x, m, n)
		return y
	}
	return x
}

// grow makes room for a matrix of m × n.
func (ns *newtonSchulz[T]) grow(m, n int) {
	if cap(ns.x) < m*n {
		ns.x, ns.y = make([]T, m*n), make([]T, m*n)
	}
	if cap(ns.a) < m*m {
		ns.a, ns.aa = make([]T, m*m), make([]T, m*m)
	}
}
