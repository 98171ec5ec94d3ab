package aggregate

import "tributary/optim"

func init() {
	Register(Def{
		Name:    "fedbuff",
		Doc:     "a weighted mean in which stale gradients weigh less",
		Paper:   "Nguyen et al., Federated Learning with Buffered Asynchronous Aggregation, AISTATS 2022, arXiv:2106.06639",
		Formula: "Gradients that were computed on older parameters weigh less: Σ gᵢ/(1+sᵢ)^power/m for those that are sᵢ steps old (Nguyen et al., arXiv:2106.06639). Division is by their number, so that old ones move less, or with normalize: weight_sum by the sum of their weights. Losses are weighed likewise.",
		Notes: []string{
			"Assumes steps that close without everybody (closing.late: count): else nothing is old.",
			"By examples 1/m is the mass as a part of all.",
			"Not against slow ranks with data of their own: it hears less of them.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			{Name: "power", Default: 0.5, Max: 100, Doc: "a gradient s steps old weighs 1/(1+s)^power"},
			{Name: "convention", Default: "paper", Choices: []string{"paper", "nvflare"}, Doc: "nvflare: it weighs 1/(1+(1+s)^power), and half if it is fresh"},
			{Name: "normalize", Default: "k", Choices: []string{"k", "weight_sum"}, Doc: "divide by the number of gradients, so that old ones move less, or by the sum of their weights"},
		},
		New: func(v Values) (Solver, error) {
			add, bySum := 0.0, v.String("normalize") == "weight_sum"
			if v.String("convention") == "nvflare" {
				add = 1
			}
			return &solver{Spec{Name: "fedbuff", By: v.By, Fold: FoldByMeta}, func(k *Step) { fedBuff(k, v.Float("power"), add, bySum) }}, nil
		},
	})
}

// fedBuff weighs a contribution that is s steps old by p/(add + (1+s)^power), with p its
// part of the mass, or by its part of the sum of these weights. Every shard finds the
// same: nothing here depends on the platform.
func fedBuff(k *Step, power, add float64, bySum bool) {
	if k.average(); k.Idle {
		return
	}
	total := 0.0
	for i := range k.M {
		age := add + optim.Pow(1+float64(k.Rows[i].Staleness), power)
		k.Weights[i] /= age
		k.Own[i] /= age
		total += k.Weights[i]
	}
	for i := range k.M {
		if bySum && total > 0 {
			k.Weights[i] /= total
		}
	}
}
