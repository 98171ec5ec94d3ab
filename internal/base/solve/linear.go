package solve

import "math"

// Maximize returns an x ≥ 0 that maximises c·x subject to a·x ≤ b, where a has
// a row per element of b. ok is false if no x satisfies them, or if c·x has no
// bound.
//
// The simplex method in two phases with Bland's rule (1977), by which it cannot
// go in circles. Of several optima the one is returned that it comes to first.
func Maximize(c []float64, a [][]float64, b []float64) (x []float64, ok bool) {
	p := newProgram(c, a, b)
	if low := p.lowest(); low >= 0 {
		// Phase one: one more variable makes every row feasible; make it 0.
		p.pivot(low, p.extra)
		if !p.run(p.rows-1) || p.t[p.rows-1][p.cols-1] < -tolerance {
			return nil, false
		}
		p.expel()
	}
	p.forbidden = p.extra
	if !p.run(p.rows - 2) {
		return nil, false
	}
	x = make([]float64, len(c))
	for r, v := range p.basic {
		if v < len(c) {
			x[v] = max(0, p.t[r][p.cols-1])
		}
	}
	return x, true
}

// tolerance is the magnitude below which a value counts as zero, with rows scaled to a largest element of 1.
const tolerance = 1e-11

// program is a table of the variables in the basis as functions of the others,
// with two objectives below: the one of the caller and that of phase one.
type program struct {
	t          [][]float64
	rows, cols int
	basic      []int // variable of each constraint's row
	nonbasic   []int // variable of each column
	extra      int   // the variable of phase one
	forbidden  int   // a variable that may not enter, or −1
}

func newProgram(c []float64, a [][]float64, b []float64) *program {
	n, m := len(c), len(b)
	p := &program{rows: m + 2, cols: n + 2, extra: n + m, forbidden: -1}
	p.t = make([][]float64, p.rows)
	for i := range p.t {
		p.t[i] = make([]float64, p.cols)
	}
	for i := range a {
		scale := 0.0
		for _, v := range a[i] {
			scale = max(scale, math.Abs(v))
		}
		if scale == 0 {
			scale = 1
		}
		for j, v := range a[i] {
			p.t[i][j] = v / scale
		}
		p.t[i][n], p.t[i][n+1] = -1, b[i]/scale
		p.basic = append(p.basic, n+i)
	}
	for j, v := range c {
		p.t[m][j] = -v
		p.nonbasic = append(p.nonbasic, j)
	}
	p.t[m+1][n] = 1
	p.nonbasic = append(p.nonbasic, p.extra)
	return p
}

// lowest is the row of the most negative right side, −1 if there is none.
func (p *program) lowest() int {
	low, least := -1, 0.0
	for r := range p.basic {
		if v := p.t[r][p.cols-1]; v < least {
			low, least = r, v
		}
	}
	return low
}

// column is where a variable outside of the basis stands.
func (p *program) column(variable int) int {
	for j, v := range p.nonbasic {
		if v == variable {
			return j
		}
	}
	return -1
}

// pivot takes variable v into the basis in place of that of row r.
func (p *program) pivot(r, v int) {
	s := p.column(v)
	d := p.t[r][s]
	for i := range p.t {
		if i == r || p.t[i][s] == 0 {
			continue
		}
		f := p.t[i][s] / d
		for j := range p.t[i] {
			if j != s {
				p.t[i][j] -= float64(f * p.t[r][j])
			}
		}
		p.t[i][s] = -f
	}
	for j := range p.t[r] {
		if j != s {
			p.t[r][j] /= d
		}
	}
	p.t[r][s] = 1 / d
	p.basic[r], p.nonbasic[s] = v, p.basic[r]
}

// run maximises the objective of the given row.
func (p *program) run(objective int) bool {
	for range 50 * (p.rows + p.cols) {
		enter := -1
		for j, v := range p.nonbasic {
			if v != p.forbidden && p.t[objective][j] < -tolerance && (enter < 0 || v < enter) {
				enter = v
			}
		}
		if enter < 0 {
			return true
		}
		s, leave, least := p.column(enter), -1, 0.0
		for r, v := range p.basic {
			if p.t[r][s] <= tolerance {
				continue
			}
			ratio := max(0, p.t[r][p.cols-1]) / p.t[r][s]
			if leave < 0 || ratio < least || ratio == least && v < p.basic[leave] {
				leave, least = r, ratio
			}
		}
		if leave < 0 {
			return false // no bound
		}
		p.pivot(leave, enter)
	}
	return false
}

// expel takes the variable of phase one, which is 0, out of the basis.
func (p *program) expel() {
	for r, v := range p.basic {
		if v != p.extra {
			continue
		}
		best := -1
		for j := range p.nonbasic {
			if best < 0 || math.Abs(p.t[r][j]) > math.Abs(p.t[r][best]) {
				best = j
			}
		}
		if p.t[r][best] != 0 {
			p.pivot(r, p.nonbasic[best])
		}
		return
	}
}
