package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "aligned_mtl",
		Doc:     "the mean of the gradients after they are made orthogonal and equal in norm",
		Paper:   "Senushkin et al., Independent Component Alignment, CVPR 2023, arXiv:2305.19000",
		Formula: "The mean of the gradients after they were made orthogonal and equally long, with the least change: w = √λ·V·diag(λₖ^−½)·Vᵀ·u with the eigenvalues λₖ of G above rank_eps·m·λ_max and λ the smallest of them, or by scale_mode (Senushkin et al., arXiv:2305.19000).",
		Notes: []string{
			"Assumes independent gradients. The smallest eigenvalue sets the length.",
			"By examples uᵢ is the mass as a part of all; preference multiplies it. The authors' code sums: a preference of ones.",
			"Not against near-duplicates: they shorten the result to almost nothing.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			preference,
			{Name: "scale_mode", Default: "min", Choices: []string{"min", "median", "rmse"}, Doc: "the length: of the smallest, the lower middle or the mean eigenvalue"},
			{Name: "rank_eps", Default: 0x1p-23, Max: 1, Doc: "eigenvalues up to this times m times the largest count as zero"},
		},
		New: func(v Values) (Solver, error) {
			prefer, err := v.byRank("aligned_mtl", "preference")
			return &solver{Spec{Name: "aligned_mtl", By: v.By, Passes: []Pass{{Sums: Dots}}}, func(k *Step) {
				copy(k.Weights, aligned(k.gram(), k.shares(prefer), v.String("scale_mode"), v.Float("rank_eps")))
			}}, err
		},
	})
}

// aligned is √scale·V·diag(λ^−½)·Vᵀ·u over the eigenvalues λ of g that count, with
// the scale one of them; u itself if there are none.
func aligned(g solve.Matrix, u []float64, mode string, eps float64) []float64 {
	values, vectors := solve.Eigen(g)
	first := 0
	for cut := float64(values[len(values)-1] * float64(len(g)) * eps); first < len(values) && !(values[first] > cut); {
		first++
	}
	kept := values[first:]
	if len(kept) == 0 {
		return u
	}
	scale := kept[0]
	switch mode {
	case "median":
		scale = kept[(len(kept)-1)/2]
	case "rmse":
		scale = solve.Sum(kept) / float64(len(kept))
	}
	w := make([]float64, len(u))
	for i, l := range kept {
		along := solve.Dot(vectors[first+i], u) * math.Sqrt(scale/l)
		for j, x := range vectors[first+i] {
			w[j] += float64(along * x)
		}
	}
	return w
}
