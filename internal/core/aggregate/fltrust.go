package aggregate

import (
	"math"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "fltrust",
		Doc:     "the mean of the gradients, each scaled to the norm of a trusted rank's and weighted by its cosine similarity to it",
		Paper:   "Cao et al., FLTrust, NDSS 2021, arXiv:2012.13995",
		Formula: "Each gᵢ weighs by max(0, cos(gᵢ, g₀)) and is made as long as g₀, the vector of a trusted rank (Cao et al., arXiv:2012.13995). If all weights are 0, a step changes nothing.",
		Notes: []string{
			"Assumes that the rank named in trusted has a small but clean sample of the data. Any number of others may be wrong.",
			"By examples trust is multiplied by mass.",
			"Not against a trusted rank whose data lacks what others have: they lose trust.",
		},
		By:     ByUniform,
		Hypers: []optim.Hyper{{Name: "trusted", Default: 0.0, Max: 1e9, Doc: "the rank that is trusted"}},
		New: func(v Values) (Solver, error) {
			trusted, err := v.rank("fltrust", "trusted")
			return &solver{Spec{Name: "fltrust", By: v.By, Passes: []Pass{{Sums: Dots}}, Named: []Named{trusted}}, flTrust}, err
		},
	})
}

// flTrust weighs contribution i by Tᵢ·‖g₀‖/‖gᵢ‖ / Σ T with Tᵢ = max(0, cos(gᵢ, g₀)). If no contribution is trusted, the
// step is idle.
func flTrust(k *Step) {
	dots, total := Triangle(k.Sums[0]), 0.0
	own := math.Sqrt(dots.At(k.M, k.M))
	for i := range k.M {
		norm := math.Sqrt(dots.At(i, i))
		if dot := dots.At(k.M, i); dot > 0 && norm > 0 && own > 0 {
			trust := float64(k.Mass[i] * (dot / norm / own))
			total += trust
			k.Weights[i] = trust * own / norm
		}
	}
	if k.Idle = !(total > 0); k.Idle {
		return
	}
	for i := range k.M {
		k.Weights[i] /= total
	}
}
