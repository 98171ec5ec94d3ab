package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "cagrad",
		Doc:     "the vector near the mean whose smallest inner product with a gradient is largest",
		Paper:   "Liu et al., Conflict-Averse Gradient Descent, NeurIPS 2021, arXiv:2110.14048",
		Formula: "The x within c·‖ḡ‖ of the mean ḡ that maximises the least gᵢ·x (Liu et al., arXiv:2110.14048, algorithm 1). With s = c·‖ḡ‖ and the w on the simplex that minimises wᵀ·G·b + s·√(wᵀ·G·w): b + s/√(wᵀ·G·w)·w, where b is 1/m each. rescale divides by 1 + c², as the authors' code does.",
		Notes: []string{
			"Assumes c below 1: then it still descends on the mean loss. c = 0 is the mean.",
			"Not against long gradients, which shape the mean. It is 0 where they cancel to norm_eps of their size.",
			"Differs: Finds the exact optimum, and divides by 1 + c² only with rescale; the authors' code always does.",
		},
		Hypers: []optim.Hyper{
			{Name: "c", Default: 0.5, Max: 1e6, Doc: "how far from the mean, as a part of its norm; below 1 it descends on the mean loss"},
			{Name: "norm_eps", Default: 1e-4, Max: 1, Doc: "stops where the gradients, of squared norms that sum to 1, cancel to less"},
			{Name: "rescale", Default: false, Doc: "divide by 1 + c²"},
		},
		New: func(v Values) (Solver, error) {
			c, scale := v.Float("c"), 1.0
			if v.Bool("rescale") {
				scale = 1 / (1 + float64(c*c))
			}
			return &solver{Spec{Name: "cagrad", Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				for i, w := range cagrad(normalized(k.gram(), v.Float("norm_eps")), c, v.Float("norm_eps")) {
					k.Weights[i] = float64(w * scale)
				}
			}}, nil
		},
	})
}

// cagrad returns b + (s/σ)·w with b = 1/m each, s = c·√(bᵀGb), σ = √(wᵀGw) and the
// w on the simplex that minimises wᵀGb + s·σ; zeros if σ is below eps.
//
// For a given t = σ/s that w is the least-norm point of the hull of the rows
// moved by t·Σ bᵢ·gᵢ, and σ/t falls with t: so the t that belongs to its own w
// is found between two that do not.
func cagrad(g solve.Matrix, c, eps float64) []float64 {
	m := len(g)
	b := make([]float64, m)
	for i := range b {
		b[i] = 1 / float64(m)
	}
	gb := g.Times(b)
	mean := max(0, solve.Dot(b, gb))
	s := float64(c * math.Sqrt(mean))
	at := func(t float64) (w []float64, gap float64) {
		moved := solve.NewMatrix(m)
		for i := range moved {
			for j := range moved {
				moved[i][j] = g[i][j] + float64(t*(gb[i]+gb[j])) + float64(t*t*mean)
			}
			moved[i][i] = max(0, moved[i][i])
		}
		w = solve.MinNorm(moved)
		return w, math.Sqrt(g.Quad(w)) - float64(s*t)
	}
	var w []float64
	if s <= 0 { // a linear objective
		w = make([]float64, m)
		w[solve.Argmin(gb)] = 1
	} else {
		w = root(at, 1/s)
	}
	norm := math.Sqrt(g.Quad(w))
	if !(norm >= eps && norm > 0) {
		return make([]float64, m)
	}
	for i := range w {
		w[i] = b[i] + float64(s/norm*w[i])
	}
	return w
}

// root finds the t in [0, top] where f's second result changes from above 0 to
// below, by the Illinois method, and returns its first.
func root(f func(t float64) ([]float64, float64), top float64) []float64 {
	lo, hi := 0.0, top
	w, above := f(lo)
	if above <= 0 {
		return w
	}
	_, below := f(hi)
	side := 0
	for range 100 {
		t := hi - float64(below*(hi-lo)/(below-above))
		if !(t > lo && t < hi) {
			t = lo + (hi-lo)/2
		}
		var gap float64
		w, gap = f(t)
		if math.Abs(gap) <= 1e-15 || (hi-lo)/hi <= 1e-15 {
			break
		}
		if gap > 0 {
			lo, above = t, gap
			if side == 1 {
				below /= 2
			}
			side = 1
		} else {
			hi, below = t, gap
			if side == -1 {
				above /= 2
			}
			side = -1
		}
	}
	return w
}
