package decide

import (
	"slices"

	"gonum.org/v1/gonum/mat"
)

// Newton is the update rule optimistic for exp-concave losses on a ball around 0. It steps and
// projects in the norm of a matrix over all parameters, so it is for tens of them.
//
// Chen et al., ICML 2023, arXiv:2302.04552; the constants are recalled.
type Newton struct {
	X, Z         []float64 // what is played, and the second sequence
	radius, beta float64
	h            *mat.SymDense
}

// NewNewton starts at x, for alpha-exp-concave losses with gradients up to bound.
func NewNewton(x []float64, radius, diameter, bound, alpha float64) *Newton {
	n := &Newton{X: x, Z: x, radius: radius, beta: min(1/(4*bound*diameter), alpha) / 2, h: mat.NewSymDense(len(x), nil)}
	for i := range x {
		n.h.SetSym(i, i, 1+n.beta*bound*bound/2)
	}
	return n
}

// Step takes the gradient at X.
func (n *Newton) Step(grad []float64) {
	g := mat.NewVecDense(len(grad), grad)
	n.Z = n.move(g)
	n.h.SymRankOne(n.h, n.beta/2, g)
	n.X = n.move(g)
}

// move solves (H + λ·I)·u = H·Z − g with the least λ that leaves u in the ball.
func (n *Newton) move(g *mat.VecDense) []float64 {
	var right, u mat.VecDense
	right.MulVec(n.h, mat.NewVecDense(len(n.Z), n.Z))
	right.SubVec(&right, g)
	inside := func(lambda float64) bool {
		var m mat.Dense
		m.Add(n.h, mat.NewDiagDense(len(n.Z), slices.Repeat([]float64{lambda}, len(n.Z))))
		return u.SolveVec(&m, &right) == nil && u.Norm(2) <= n.radius
	}
	for lo, hi, done := 0.0, right.Norm(2)/n.radius, inside(0); !done && hi-lo > 1e-14*(1+hi); {
		if middle := (lo + hi) / 2; inside(middle) {
			hi = middle
		} else {
			lo = middle
		}
	}
	return u.RawVector().Data
}
