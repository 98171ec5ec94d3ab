package solve

import (
	"math"
	"sort"

	"tributary/internal/base/portable"
)

// epsilon is the distance from 1 to the next float64.
const epsilon = 0x1p-52

// maxSweeps bounds [Eigen]. Matrices of 64 rows take below ten.
const maxSweeps = 60

// Eigen returns the eigenvalues of a in ascending order and, as rows, the
// eigenvectors of length 1 that belong to them: a = Σ λₖ·vₖ·vₖᵀ.
//
// Cyclic Jacobi rotations: slower than other methods for large matrices, and
// more accurate for small eigenvalues (Demmel and Veselić, 1992).
func Eigen(a Matrix) (values []float64, vectors Matrix) {
	n := len(a)
	a = a.Clone()
	v := NewMatrix(n)
	for i := range v {
		v[i][i] = 1
	}
	for sweep := 0; sweep < maxSweeps && rotateAll(a, v); sweep++ {
	}
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}
	sort.SliceStable(order, func(i, j int) bool { return a[order[i]][order[i]] < a[order[j]][order[j]] })
	values, vectors = make([]float64, n), make(Matrix, n)
	for k, i := range order {
		values[k], vectors[k] = a[i][i], v[i]
	}
	return values, vectors
}

// rotateAll makes every element beside the diagonal zero once, and says whether
// any was large enough to need it.
func rotateAll(a, v Matrix) (rotated bool) {
	for p := range a {
		for q := p + 1; q < len(a); q++ {
			beside := math.Sqrt(math.Abs(a[p][p])) * math.Sqrt(math.Abs(a[q][q]))
			if math.Abs(a[p][q]) <= float64(epsilon/4*beside) {
				a[p][q], a[q][p] = 0, 0
				continue
			}
			rotate(a, v, p, q)
			rotated = true
		}
	}
	return rotated
}

// rotate turns rows and columns p and q so that a[p][q] becomes 0, and the rows
// of v with them.
func rotate(a, v Matrix, p, q int) {
	theta := (a[q][q] - a[p][p]) / (2 * a[p][q])
	t := 1 / (math.Abs(theta) + portable.Hypot(theta, 1))
	if theta < 0 {
		t = -t
	}
	c := 1 / math.Sqrt(float64(t*t)+1)
	s := float64(t * c)
	tau := s / (1 + c)
	turn := func(x, y float64) (float64, float64) {
		return x - float64(s*(y+float64(tau*x))), y + float64(s*(x-float64(tau*y)))
	}
	shift := float64(t * a[p][q])
	a[p][p] -= shift
	a[q][q] += shift
	a[p][q], a[q][p] = 0, 0
	for k := range a {
		if k != p && k != q {
			a[p][k], a[q][k] = turn(a[p][k], a[q][k])
			a[k][p], a[k][q] = a[p][k], a[q][k]
		}
		v[p][k], v[q][k] = turn(v[p][k], v[q][k])
	}
}

// PseudoInverse returns a⁺·b, where eigenvalues of magnitude up to cut times the
// largest count as zero.
func PseudoInverse(a Matrix, b []float64, cut float64) []float64 {
	values, vectors := Eigen(a)
	top := 0.0
	for _, l := range values {
		top = max(top, math.Abs(l))
	}
	x := make([]float64, len(a))
	for k, l := range values {
		if !(math.Abs(l) > float64(cut*top)) {
			continue
		}
		along := Dot(vectors[k], b) / l
		for i, v := range vectors[k] {
			x[i] += float64(along * v)
		}
	}
	return x
}
