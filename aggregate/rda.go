package aggregate

import "math"

func init() {
	Register(Def{
		Name:    "rda",
		Doc:     "radial-directional averaging: the mean direction, with the mean norm",
		Paper:   "Douillard et al., Decoupled DiLoCo, 2026, arXiv:2604.21428",
		Formula: "r·u/‖u‖ with r = Σ wᵢ·‖gᵢ‖ and u = Σ wᵢ·gᵢ/‖gᵢ‖, where wᵢ are the weights of the mean.",
		Notes: []string{
			"Assumes that updates are nearly orthogonal, so that their mean shrinks with their number.",
			"By examples the default, for both means.",
			"Not against a single wrong rank.",
			"Differs: Norms cover all that a step updates, the model or a fragment, not each tensor. Where the directions cancel, the result is 0.",
		},
		By: ByExamples,
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "rda", By: v.By, Passes: []Pass{{Sums: Dots}}}, radialDirectional}, nil
		},
	})
}

func radialDirectional(k *Step) {
	if k.average(); k.Idle {
		return
	}
	dots, w, radius := Triangle(k.Sums[0]), k.Weights[:k.M], 0.0
	for i := range w {
		if norm := math.Sqrt(dots.At(i, i)); norm > 0 {
			radius += float64(w[i] * norm)
			w[i] /= norm
		}
	}
	square := 0.0 // of u, which is at most 1
	for i := range w {
		for j := range w {
			square += float64(w[i] * w[j] * dots.At(i, j))
		}
	}
	if square < 1e-12 {
		clear(w)
		return
	}
	for i := range w {
		w[i] = float64(w[i]*radius) / math.Sqrt(square)
	}
}
