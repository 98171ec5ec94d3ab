package solve

import (
	"math"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// cases is how many random problems each solver is compared on.
const cases = 10_000

// each runs f on random problems of 1 to most rows.
func each(t *testing.T, most int, f func(r *rand.Rand, n int) string) {
	t.Helper()
	for seed := range uint64(cases) {
		r := rand.New(rand.NewPCG(seed, 16))
		if problem := f(r, 1+r.IntN(most)); problem != "" {
			t.Fatalf("seed %d: %s", seed, problem)
		}
	}
}

// someRows returns n vectors of which some are zero, repeated, opposite or much
// longer than others.
func someRows(r *rand.Rand, n, d int) [][]float64 {
	rows := make([][]float64, n)
	for i := range rows {
		rows[i] = make([]float64, d)
		kind := r.IntN(12)
		scale := 1.0
		if kind == 3 {
			scale = math.Pow(10, float64(r.IntN(7)-3))
		}
		for k := range rows[i] {
			switch {
			case kind == 0:
			case kind == 1 && i > 0:
				rows[i][k] = rows[i-1][k]
			case kind == 2 && i > 0:
				rows[i][k] = -2 * rows[i-1][k]
			default:
				rows[i][k] = scale * r.NormFloat64()
			}
		}
	}
	return rows
}

func gram(rows [][]float64) Matrix {
	g := NewMatrix(len(rows))
	for i := range rows {
		for j := range rows {
			g[i][j] = Dot(rows[i], rows[j])
		}
	}
	return g
}

// gauss solves a·x = b with pivots of at least 1e-9.
func gauss(a [][]float64, b []float64) (x []float64, ok bool) {
	n := len(b)
	t := make([][]float64, n)
	for i := range t {
		t[i] = append(slices.Clone(a[i]), b[i])
	}
	for c := range n {
		p := c
		for i := c; i < n; i++ {
			if math.Abs(t[i][c]) > math.Abs(t[p][c]) {
				p = i
			}
		}
		if math.Abs(t[p][c]) < 1e-9 {
			return nil, false
		}
		t[c], t[p] = t[p], t[c]
		for i := range t {
			if i != c {
				f := t[i][c] / t[c][c]
				for k := c; k <= n; k++ {
					t[i][k] -= f * t[c][k]
				}
			}
		}
	}
	for i := range t {
		x = append(x, t[i][n]/t[i][i])
	}
	return x, true
}

func near(x, y []float64, tol float64) bool {
	for i := range x {
		if !(math.Abs(x[i]-y[i]) <= tol) {
			return false
		}
	}
	return len(x) == len(y)
}

func TestEigen(t *testing.T) {
	each(t, 6, func(r *rand.Rand, n int) string {
		a := gram(someRows(r, n, 1+r.IntN(6)))
		if r.IntN(2) == 0 { // any symmetric matrix
			for i := range a {
				for j := range i {
					a[i][j] = r.NormFloat64()
					a[j][i] = a[i][j]
				}
			}
		}
		values, v := Eigen(a)
		scale := 0.0
		for _, l := range values {
			scale = max(scale, math.Abs(l))
		}
		if !slices.IsSorted(values) {
			return "not in ascending order"
		}
		if top := TopEigenvalue(a); math.Abs(top-values[n-1]) > 1e-13*scale {
			return "TopEigenvalue finds another one"
		}
		for i := range a {
			for j := range a {
				back, product := 0.0, Dot(v[i], v[j])
				for k, l := range values {
					back += l * v[k][i] * v[k][j]
				}
				if math.Abs(back-a[i][j]) > 1e-13*scale {
					return "Σ λ·v·vᵀ is not a"
				}
				if i == j {
					product--
				}
				if math.Abs(product) > 1e-14 {
					return "the vectors are not orthonormal"
				}
			}
		}
		return ""
	})
}

func TestPseudoInverse(t *testing.T) {
	each(t, 6, func(r *rand.Rand, n int) string {
		// a = Σ λₖ·qₖ·qₖᵀ of known λ and orthonormal q.
		_, q := Eigen(gram(someRows(r, n, n)))
		a, b, want := NewMatrix(n), make([]float64, n), make([]float64, n)
		for i := range b {
			b[i] = r.NormFloat64()
		}
		for k := range q {
			l := []float64{0, 1e-14, 1, -2, 5, 0.1}[r.IntN(6)]
			for i := range a {
				for j := range a {
					a[i][j] += l * q[k][i] * q[k][j]
				}
				if math.Abs(l) > 1e-12 {
					want[i] += Dot(q[k], b) / l * q[k][i]
				}
			}
		}
		if !slices.ContainsFunc(a, func(x []float64) bool { return slices.Max(x) > 1e-12 }) {
			return "" // nothing but noise
		}
		if got := PseudoInverse(a, b, 1e-12); !near(got, want, 1e-11) {
			return "not the sum over the eigenvalues above the cut"
		}
		return ""
	})
}

// subsets calls f with every subset of 0..n−1.
func subsets(n int, f func(set []int)) {
	for bits := range 1 << n {
		var set []int
		for i := range n {
			if bits>>i&1 == 1 {
				set = append(set, i)
			}
		}
		f(set)
	}
}

func TestBounds(t *testing.T) {
	each(t, 5, func(r *rand.Rand, n int) string {
		a, u := gram(someRows(r, n, 4)), make([]float64, n)
		trace := a.Trace()
		for i := range a {
			for j := range a {
				a[i][j] /= max(trace, 1e-9)
			}
			a[i][i] += 1e-3
			u[i] = float64(r.IntN(3)) * r.Float64()
		}
		// The best of all ways to hold some elements at their bound.
		best, want := math.Inf(1), []float64(nil)
		subsets(n, func(free []int) {
			v := slices.Clone(u)
			for _, i := range free {
				v[i] = 0
			}
			rows, b := make([][]float64, len(free)), make([]float64, len(free))
			for k, i := range free {
				for _, j := range free {
					rows[k] = append(rows[k], a[i][j])
				}
				b[k] = -Dot(a[i], v)
			}
			x, ok := gauss(rows, b)
			for k, i := range free {
				if ok = ok && x[k] >= u[i]-1e-12; ok {
					v[i] = x[k]
				}
			}
			if q := Dot(v, a.Times(v)); ok && q < best {
				best, want = q, v
			}
		})
		if got := NewBounds(a).Minimum(u); !near(got, want, 1e-9) {
			return "not the best of all sets of bounds"
		}
		return ""
	})
}

func TestMinNorm(t *testing.T) {
	each(t, 5, func(r *rand.Rand, n int) string {
		d := 1 + r.IntN(5)
		rows := someRows(r, n, d)
		scale := 0.0
		for _, x := range rows {
			scale = max(scale, math.Sqrt(Dot(x, x)))
		}
		best, want := math.Inf(1), []float64(nil)
		subsets(n, func(set []int) {
			if len(set) == 0 {
				return
			}
			// The shortest combination of sum 1, by differences to the first row.
			first, rest := rows[set[0]], set[1:]
			diff := make([][]float64, len(rest))
			for k, i := range rest {
				for c := range first {
					diff[k] = append(diff[k], rows[i][c]-first[c])
				}
			}
			b := make([]float64, len(rest))
			for k := range rest {
				b[k] = -Dot(diff[k], first)
			}
			y, ok := gauss(gram(diff), b)
			x, w0 := slices.Clone(first), 1.0
			for k := range rest {
				if !ok || y[k] < 0 {
					return
				}
				w0 -= y[k]
				for c := range x {
					x[c] += y[k] * diff[k][c]
				}
			}
			if l := Dot(x, x); w0 >= 0 && l < best {
				best, want = l, x
			}
		})
		w := MinNorm(gram(rows))
		if slices.Min(w) < 0 || math.Abs(Sum(w)-1) > 1e-14 {
			return "the weights are not on the simplex"
		}
		got := make([]float64, d)
		for i, x := range rows {
			for c := range x {
				got[c] += w[i] * x[c]
			}
		}
		if !near(got, want, 1e-7*scale) {
			return "not the shortest vector"
		}
		return ""
	})
}

func TestProjectSimplex(t *testing.T) {
	each(t, 6, func(r *rand.Rand, n int) string {
		x := make([]float64, n)
		for i := range x {
			x[i] = float64(r.IntN(9))/4 - 1 + float64(r.IntN(2))*r.NormFloat64()
		}
		best, want := math.Inf(1), []float64(nil)
		subsets(n, func(set []int) {
			y, loss := make([]float64, n), -1.0
			for _, i := range set {
				loss += x[i]
			}
			dist := 0.0
			for _, i := range set {
				y[i] = x[i] - loss/float64(len(set))
			}
			for i := range y {
				dist += (x[i] - y[i]) * (x[i] - y[i])
			}
			if len(set) > 0 && slices.Min(y) >= 0 && dist < best {
				best, want = dist, y
			}
		})
		if got := ProjectSimplex(x); !near(got, want, 1e-12) {
			return "not the nearest of all supports"
		}
		return ""
	})
}

func TestIsotonic(t *testing.T) {
	each(t, 8, func(r *rand.Rand, n int) string {
		x := make([]float64, n)
		for i := range x {
			x[i] = float64(r.IntN(7)) + float64(r.IntN(2))*r.Float64()
		}
		mean := Mean(x)
		want := make([]float64, n)
		for i := range want { // the greatest of the least means around i
			want[i] = math.Inf(-1)
			for lo := range i + 1 {
				least := math.Inf(1)
				for hi := i + 1; hi <= n; hi++ {
					least = min(least, mean(lo, hi))
				}
				want[i] = max(want[i], least)
			}
		}
		if got := Isotonic(n, mean); !near(got, want, 1e-12) {
			return "not the min-max of the means"
		}
		return ""
	})
}

// Small integers, so that a corner is feasible or fails by much.
func TestMaximize(t *testing.T) {
	solved := 0
	each(t, 3, func(r *rand.Rand, n int) string {
		c := make([]float64, n)
		box := make([]float64, n)
		for i := range c {
			c[i], box[i] = float64(r.IntN(9)-4), 1
		}
		a, b := [][]float64{box}, []float64{float64(1 + r.IntN(3))}
		for range r.IntN(4) {
			row := make([]float64, n)
			for i := range row {
				row[i] = float64(r.IntN(7) - 3)
			}
			a, b = append(a, row), append(b, float64(r.IntN(7)-3))
		}
		// All corners: n of the constraints and the lower bounds hold exactly.
		rows, sides := slices.Clone(a), slices.Clone(b)
		for i := range n {
			row := make([]float64, n)
			row[i] = -1
			rows, sides = append(rows, row), append(sides, 0)
		}
		best := math.Inf(-1)
		subsets(len(rows), func(set []int) {
			if len(set) != n {
				return
			}
			var m [][]float64
			var s []float64
			for _, i := range set {
				m, s = append(m, rows[i]), append(s, sides[i])
			}
			x, ok := gauss(m, s)
			for i := range rows {
				ok = ok && Dot(rows[i], x) <= sides[i]+1e-9
			}
			if ok {
				best = max(best, Dot(c, x))
			}
		})
		x, ok := Maximize(c, a, b)
		if ok != !math.IsInf(best, -1) {
			return "feasible or not?"
		}
		if !ok {
			return ""
		}
		solved++
		for i := range rows {
			if Dot(rows[i], x) > sides[i]+1e-9 {
				return "a constraint does not hold"
			}
		}
		if math.Abs(Dot(c, x)-best) > 1e-9 {
			return "not the best corner"
		}
		return ""
	})
	if solved < cases/3 {
		t.Errorf("only %d programs had a solution", solved)
	}
	if _, ok := Maximize([]float64{1}, [][]float64{{-1}}, []float64{0}); ok {
		t.Error("a program without bound was solved")
	}
}

func TestBalance(t *testing.T) {
	solved := 0
	each(t, 6, func(r *rand.Rand, n int) string {
		rows := someRows(r, n, 1+r.IntN(8))
		g := gram(rows)
		x, ok := Balance(g)
		if ok {
			solved++
			for i, y := range g.Times(x) {
				if !(x[i] > 0) || math.Abs(x[i]*y-1) > 1e-6 {
					return "(g·x)ᵢ is not 1/xᵢ"
				}
			}
			return ""
		}
		// There is none if the hull of the rows, at length 1, holds the origin.
		for _, x := range rows {
			l := math.Sqrt(Dot(x, x))
			for k := range x {
				if l > 0 {
					x[k] /= l
				}
			}
		}
		if unit := gram(rows); unit.Quad(MinNorm(unit)) > 1e-9 {
			return "not found, though there is a solution"
		}
		return ""
	})
	if solved < cases/3 {
		t.Errorf("only %d problems had a solution", solved)
	}
}

// Scales far apart, and nothing at all, end in something finite.
func TestExtremes(t *testing.T) {
	for _, rows := range [][][]float64{
		{}, {{0}}, {{0, 0}, {0, 0}}, {{1e30, 0}, {0, 1e-30}}, {{1e30, 1}, {-1e30, 1}}, {{1e-30}, {1e-30}}, {{3e38}, {-3e38}, {1}},
	} {
		g := gram(rows)
		ones := slices.Repeat([]float64{1}, len(rows))
		values, _ := Eigen(g)
		balanced, _ := Balance(g)
		if len(rows) > 0 {
			balanced = append(balanced, TopEigenvalue(g))
		}
		for name, x := range map[string][]float64{
			"Eigen": values, "PseudoInverse": PseudoInverse(g, ones, 1e-12), "MinNorm": MinNorm(g), "Balance": balanced,
		} {
			for _, v := range x {
				if math.IsNaN(v) || math.IsInf(v, 0) {
					t.Errorf("%s of rows %v: %v", name, rows, x)
				}
			}
		}
	}
}

func TestDeps(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range strings.Fields(string(out)) {
		if strings.HasPrefix(p, "tributary/") && p != "tributary/internal/base/solve" && p != "tributary/internal/base/portable" || p == "net" || strings.Contains(strings.Split(p, "/")[0], ".") {
			t.Errorf("solve depends on %s", p)
		}
	}
}
