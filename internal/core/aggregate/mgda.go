package aggregate

import "tributary/optim"

func init() {
	Register(Def{
		Name:    "mgda",
		Doc:     "the minimum-norm vector in the convex hull of the gradients, by Frank-Wolfe: a common descent direction",
		Paper:   "Désidéri, C. R. Acad. Sci. 2012; Sener and Koltun, NeurIPS 2018, arXiv:1810.04650; TorchJD _mgda.py",
		Formula: aboutMgda.formula,
		Notes:   aboutMgda.notes,
		Hypers: []optim.Hyper{
			{Name: "epsilon", Default: 1e-3, Max: 1, Doc: "ends the search when a step is shorter"},
			{Name: "max_iters", Default: 100.0, Min: 1, Max: 1e6, Doc: "ends the search in any case"},
		},
		New: func(v Values) (Solver, error) {
			return &mgda{Spec{Name: "mgda", Passes: []Pass{{Sums: Dots}}}, v.Float("epsilon"), int(v.Float("max_iters"))}, nil
		},
	})
}

// mgda searches the weights of least ‖Σ αᵢ·gᵢ‖² on the simplex, by Frank-Wolfe
// from equal weights.
type mgda struct {
	spec    Spec
	epsilon float64
	iters   int
}

// Spec returns the description of the aggregation rule.
func (r *mgda) Spec() *Spec { return &r.spec }

// Solve sets k.Weights to approximate the shortest convex combination of the rows, using Frank-Wolfe iterations.
func (r *mgda) Solve(k *Step) {
	g, alpha := Triangle(k.Sums[0]), k.Weights
	for i := range alpha {
		alpha[i] = 1 / float64(len(alpha))
	}
	for range r.iters {
		t, a, b := 0, 0.0, 0.0 // least (Gα)ₜ and αᵀGα
		for i := range alpha {
			dot := 0.0
			for j := range alpha {
				dot += float64(g.At(i, j) * alpha[j])
			}
			if i == 0 || dot < a {
				t, a = i, dot
			}
			b += float64(alpha[i] * dot)
		}
		c := g.At(t, t)
		gamma := 0.0
		switch {
		case c <= a:
			gamma = 1
		case b > a:
			gamma = (b - a) / (b + c - float64(2*a))
		}
		for i := range alpha {
			alpha[i] = float64(alpha[i] * (1 - gamma))
		}
		alpha[t] += gamma
		if gamma < r.epsilon {
			return
		}
	}
}

// aboutMgda documents the rules mgda and min_norm.
var aboutMgda = about{
	"The shortest vector in the convex hull of the gradients, min ‖Σ αᵢ·gᵢ‖ with α ≥ 0 and Σα = 1 (Désidéri, 2012; Sener and Koltun, arXiv:1810.04650, algorithm 2). mgda searches it by Frank-Wolfe and stops early, as its reference does; min_norm finds it exactly (Wolfe, 1976).",
	[]string{
		"Assumes gradients of one scale. It becomes 0 exactly where no direction serves all: a Pareto-stationary point.",
		"Not against gradients that are short for no good reason: the shortest decides. Progress is slow where they conflict.",
	},
}
