package aggregate

import (
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "upgrad",
		Doc:     "the mean of the gradients, each projected so that it conflicts with no other",
		Paper:   "Quinton and Rey, Jacobian Descent, arXiv:2406.16232",
		Formula: "Each gᵢ is projected to the vectors that raise no loss, {x: J·x ≥ 0}; the result is their mean (Quinton and Rey, arXiv:2406.16232). With M = G/tr(G) + reg_eps·1, w = Σ argmin vᵀ·M·v with v ≥ uᵢ·eᵢ. Below a trace of norm_eps it is the mean.",
		Notes: []string{
			"Assumes gradients of losses that are all to fall. A step raises no loss by more than the ridge allows: gᵢ·x ≥ −reg_eps·tr(G)·wᵢ.",
			"By examples uᵢ is the mass as a part of all, instead of 1/m; preference multiplies it.",
			"Not against a hostile rank: everyone has a veto. Weights can be large where gradients nearly cancel.",
			"Differs: Ridge and threshold are those of TorchJD, without which results differ visibly.",
		},
		By:     ByUniform,
		Hypers: []optim.Hyper{preference, normEps, regEps},
		New: func(v Values) (Solver, error) {
			prefer, err := v.byRank("upgrad", "preference")
			return &solver{Spec{Name: "upgrad", By: v.By, Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				cone := solve.NewBounds(ridged(k.gram(), v.Float("norm_eps"), v.Float("reg_eps")))
				for i, u := range k.shares(prefer) {
					alone := make([]float64, k.M)
					alone[i] = u
					for j, w := range cone.Minimum(alone) {
						k.Weights[j] += w
					}
				}
			}}, err
		},
	})
	Register(Def{
		Name:    "dualproj",
		Doc:     "the mean of the gradients, projected so that it conflicts with none of them",
		Paper:   "Lopez-Paz and Ranzato, Gradient Episodic Memory, NeurIPS 2017, arXiv:1706.08840",
		Formula: "The mean itself is projected, once: w = argmin vᵀ·M·v with v ≥ u (Lopez-Paz and Ranzato, arXiv:1706.08840, equation 11). M and u are those of upgrad.",
		Notes: []string{
			"Assumes as upgrad. Cheaper for many ranks, and long gradients have more say.",
			"By examples as upgrad.",
			"Not against a hostile rank, and one that is much longer than the others.",
			"Differs: Ridge and threshold are those of TorchJD, without which results differ visibly.",
		},
		By:     ByUniform,
		Hypers: []optim.Hyper{preference, normEps, regEps},
		New: func(v Values) (Solver, error) {
			prefer, err := v.byRank("dualproj", "preference")
			return &solver{Spec{Name: "dualproj", By: v.By, Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				cone := solve.NewBounds(ridged(k.gram(), v.Float("norm_eps"), v.Float("reg_eps")))
				copy(k.Weights, cone.Minimum(k.shares(prefer)))
			}}, err
		},
	})
}

var (
	normEps = optim.Hyper{Name: "norm_eps", Default: 1e-4, Max: 1, Doc: "gradients count as zero if the sum of their squared norms is below"}
	regEps  = optim.Hyper{Name: "reg_eps", Default: 1e-4, Min: 1e-9, Max: 1, Doc: "ridge on the Gram matrix of trace 1"}
)

// normalized is g/trace(g), or zero if the trace is below eps.
func normalized(g solve.Matrix, eps float64) solve.Matrix {
	t := g.Trace()
	if !(t >= eps && t > 0) {
		return solve.NewMatrix(len(g))
	}
	for i := range g {
		for j := range g[i] {
			g[i][j] /= t
		}
	}
	return g
}

// ridged is the normalized matrix with reg on the diagonal. The minimum of vᵀ·M·v
// with v ≥ u is then the projection of uᵀ·J to the vectors that harm no row of J,
// up to the ridge.
func ridged(g solve.Matrix, norm, reg float64) solve.Matrix {
	g = normalized(g, norm)
	for i := range g {
		g[i][i] += reg
	}
	return g
}
