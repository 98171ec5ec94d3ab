package solve

// Bounds minimises vᵀ·a·v subject to v ≥ u for one positive definite a and any u.
//
// The dual active-set method of Goldfarb and Idnani (Mathematical Programming
// 27, 1983) for bounds: v starts at the minimum without them, 0, and takes in
// one violated bound after the other, letting go of those that no longer press.
// With λ = a·v the forces of the bounds, a table says how v of the free and λ
// of the bound elements follow from λ of the free ones (0) and v of the bound
// ones (u); moving an element over is one pivot.
type Bounds struct{ a, inverse Matrix }

// NewBounds returns a solver for bound-constrained problems with the positive definite matrix a. It keeps a reference
// to a.
func NewBounds(a Matrix) *Bounds {
	table := a.Clone()
	for i := range table {
		pivot(table, i)
	}
	return &Bounds{a, table}
}

// Minimum returns the v that minimises vᵀ·a·v subject to v ≥ u.
func (b *Bounds) Minimum(u []float64) []float64 {
	n := len(u)
	table := b.inverse.Clone() // all are free
	scale := 0.0
	for _, x := range u {
		scale = max(scale, x, -x)
	}
	slack := float64(1e-14 * scale)
	bound := make([]bool, n)
	out := make([]float64, n) // v where free, λ where bound
	for range 20 * (n + 1) {
		worst := -1
		for i := range out {
			if gap := u[i] - out[i]; !bound[i] && gap > slack && (worst < 0 || gap > u[worst]-out[worst]) {
				worst = i
			}
		}
		if worst < 0 {
			break
		}
		takeIn(table, worst, u, out, bound)
	}
	return polish(b.a, u, out, bound)
}

// takeIn raises the force on element p until its bound holds. Bounds whose own
// force drops to 0 on the way are let go, each at most once.
func takeIn(table Matrix, p int, u, out []float64, bound []bool) {
	force := 0.0
	for range len(out) + 1 {
		step, drop := (u[p]-out[p])/table[p][p], -1
		for i, l := range out {
			if bound[i] && table[i][p] < 0 && l/-table[i][p] < step {
				step, drop = l/-table[i][p], i
			}
		}
		force += step
		for i := range out {
			out[i] += float64(step * table[i][p])
		}
		if drop < 0 {
			pivot(table, p)
			bound[p], out[p] = true, force
			return
		}
		pivot(table, drop)
		bound[drop], out[drop] = false, u[drop]
	}
}

// pivot exchanges what goes in and what comes out at index k of y = t·x.
func pivot(t Matrix, k int) {
	d := t[k][k]
	for i := range t {
		if i == k {
			continue
		}
		f := t[i][k] / d
		for j := range t {
			if j != k {
				t[i][j] -= float64(f * t[k][j])
			}
		}
		t[i][k] = f
	}
	for j := range t {
		t[k][j] /= -d
	}
	t[k][k] = 1 / d
}

// polish recomputes the free elements from the bound ones, which removes the rounding errors accumulated by the
// iterations.
func polish(a Matrix, u, out []float64, bound []bool) []float64 {
	var free []int
	v := append([]float64(nil), u...)
	for i, b := range bound {
		if !b {
			free, v[i] = append(free, i), 0
		}
	}
	l, ok := cholesky(a, free, 0)
	if !ok { // not positive definite after all
		for _, i := range free {
			v[i] = out[i]
		}
		return v
	}
	pull := a.Times(v)
	b := make([]float64, len(free))
	for k, i := range free {
		b[k] = -pull[i]
	}
	for k, x := range solveCholesky(l, b) {
		v[free[k]] = max(x, u[free[k]])
	}
	return v
}
