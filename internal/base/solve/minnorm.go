package solve

import (
	"math"
	"slices"
)

// MinNorm returns weights, none negative and of sum 1, of the shortest vector in
// the convex hull of the rows whose Gram matrix is g. The vector is unique, the
// weights need not be.
//
// Wolfe, "Finding the nearest point in a polytope", Mathematical Programming 11,
// 1976: rows that shorten the vector join a set, of which the shortest
// combination of sum 1 is taken; rows that it would weigh negatively leave.
func MinNorm(g Matrix) []float64 {
	n := len(g)
	w := make([]float64, n)
	if n == 0 {
		return w
	}
	first := 0
	length := make([]float64, n)
	for i := range g {
		length[i] = math.Sqrt(g[i][i])
		if g[i][i] < g[first][first] {
			first = i
		}
	}
	w[first] = 1
	set := []int{first}
	for range 20 * (n + 1) {
		gw := g.Times(w)
		next := Argmin(gw)
		// What rounding alone can make of equal products.
		noise := float64(2 * epsilon * float64(n) * length[next] * Dot(w, length))
		if slices.Contains(set, next) || !(gw[next] < Dot(w, gw)-noise) {
			break
		}
		set = append(set, next)
		if set = shorten(g, w, set); !slices.Contains(set, next) {
			break // it depends on the others, to working precision
		}
	}
	return w
}

// shorten moves w to the shortest combination of the rows in set with sum 1
// and no negative weight, and returns the rows that are left with one.
func shorten(g Matrix, w []float64, set []int) []int {
	for len(set) > 1 {
		v, ok := affine(g, set)
		if !ok {
			return set[:len(set)-1]
		}
		step, leave := 1.0, -1
		for k, i := range set {
			if v[k] <= 0 && w[i]-v[k] > 0 {
				if s := w[i] / (w[i] - v[k]); s < step {
					step, leave = s, k
				}
			} else if v[k] <= 0 {
				step, leave = 0, k
			}
		}
		for k, i := range set {
			w[i] = max(0, w[i]+float64(step*(v[k]-w[i])))
		}
		if leave < 0 {
			break
		}
		w[set[leave]] = 0
		set = slices.Delete(set, leave, leave+1)
	}
	if len(set) == 1 {
		w[set[0]] = 1
	}
	return set
}

// affine returns the weights of sum 1 of the shortest combination of the rows in
// set: the shortest row p plus Σ yᵢ·(gᵢ − g_p), with y from the Gram matrix of
// the differences.
func affine(g Matrix, set []int) ([]float64, bool) {
	at := 0
	for k, i := range set {
		if g[i][i] < g[set[at]][set[at]] {
			at = k
		}
	}
	p := set[at]
	rest := make([]int, 0, len(set))
	for k := range set {
		if k != at {
			rest = append(rest, k)
		}
	}
	d, b, all := NewMatrix(len(rest)), make([]float64, len(rest)), make([]int, len(rest))
	for r, k := range rest {
		i := set[k]
		for c, l := range rest {
			d[r][c] = (g[i][set[l]] - g[i][p]) - (g[p][set[l]] - g[p][p])
		}
		b[r], all[r] = g[p][p]-g[i][p], r
	}
	l, ok := cholesky(d, all, 1e-14)
	if !ok {
		return nil, false
	}
	v := make([]float64, len(set))
	v[at] = 1
	for r, y := range solveCholesky(l, b) {
		v[rest[r]] = y
		v[at] -= y
	}
	return v, true
}
