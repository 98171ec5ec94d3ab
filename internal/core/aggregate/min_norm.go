package aggregate

import "tributary/internal/base/solve"

func init() {
	Register(Def{
		Name:    "min_norm",
		Doc:     "the shortest vector in the convex hull of the gradients, computed exactly where mgda approximates it",
		Paper:   "Désidéri, C. R. Acad. Sci. 2012; Wolfe, Mathematical Programming 11, 1976",
		Formula: aboutMgda.formula,
		Notes:   aboutMgda.notes,
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "min_norm", Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				copy(k.Weights, solve.MinNorm(k.gram()))
			}}, nil
		},
	})
}
