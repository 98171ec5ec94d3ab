package solve

import "math"

// Balance returns the x > 0 with (g·x)ᵢ = 1/xᵢ for every i, which is the minimum
// of ½·xᵀ·g·x − Σ log xᵢ, for g a Gram matrix. ok is false if there is none:
// if rows of g are zero, or cancel in some combination without negative weights.
//
// Damped Newton steps (Nesterov and Nemirovskii, 1994), on rows scaled to
// length 1, which changes x by the same factors.
func Balance(g Matrix) (x []float64, ok bool) {
	n := len(g)
	length := make([]float64, n)
	all := make([]int, n)
	for i := range g {
		if length[i], all[i] = math.Sqrt(g[i][i]), i; !(length[i] > 0) {
			return nil, false
		}
	}
	unit := NewMatrix(n)
	for i := range g {
		for j := range g {
			unit[i][j] = g[i][j] / length[i] / length[j]
		}
	}
	x = make([]float64, n)
	for i := range x {
		x[i] = 1 / math.Sqrt(float64(n))
	}
	for range 100 {
		// With y = x·(1+s), the Hessian in s is X·unit·X + 1.
		h, slope := NewMatrix(n), unit.Times(x)
		for i := range h {
			for j := range h {
				h[i][j] = float64(x[i] * unit[i][j] * x[j])
			}
			h[i][i]++
			slope[i] = 1 - float64(slope[i]*x[i])
		}
		l, pd := cholesky(h, all, 0)
		if !pd {
			return nil, false
		}
		step := solveCholesky(l, slope)
		decrement := math.Sqrt(max(0, Dot(step, slope)))
		damp := 1.0
		if decrement > 0.25 {
			damp = 1 / (1 + decrement)
		}
		for i := range x {
			x[i] += float64(x[i] * damp * step[i])
		}
		if decrement < 1e-8 { // it doubles its digits: the step just done was the last that counts
			return balanced(unit, x, length)
		}
	}
	return nil, false
}

// balanced undoes the scaling of x. Where there is no solution, x grows until
// the rounding errors of unit·x look like one.
func balanced(unit Matrix, x, length []float64) ([]float64, bool) {
	total := Sum(x)
	for i, y := range unit.Times(x) {
		if noise := float64(epsilon * x[i] * total); !(noise < 1e-6 && math.Abs(float64(x[i]*y)-1) < 1e-6) {
			return nil, false
		}
	}
	for i := range x {
		x[i] /= length[i]
	}
	return x, true
}
