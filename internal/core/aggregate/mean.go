package aggregate

func init() {
	Register(Def{
		Name:    "mean",
		Doc:     "the weighted mean",
		Paper:   "McMahan et al., AISTATS 2017, arXiv:1602.05629 (by examples)",
		Formula: "Σ nᵢ·gᵢ / Σ nᵢ, added in rank order.",
		Notes: []string{
			"Assumes that all ranks are honest and their gradients add up to the one that is meant.",
			"By examples the default: nᵢ are the examples.",
			"Not against a single wrong rank.",
			"Differs: Weights are float64 and rounded to float32 before the product, so a mean of equal gradients need not return exactly the same numbers; a single one does, bit for bit.",
			"Differs: A gradient that stands for no examples counts as absent when weights go by examples. If no rank has examples, the step changes nothing.",
		},
		By:  ByExamples,
		New: func(v Values) (Solver, error) { return &mean{Spec{Name: "mean", By: v.By, Fold: FoldByMeta}}, nil },
	})
}

// mean is the weighted mean
//
//	out = Σᵢ wᵢ·inᵢ   with wᵢ = 1/m (uniform) or nᵢ/Σn (examples)
//
// over the contributions, added in rank order. Weights are float64 and rounded
// to the precision of the parameters before the product; one contribution of
// weight 1 passes through bit for bit. If no contribution stands for any
// example, the step changes nothing.
type mean struct{ spec Spec }

// Spec returns the description of the aggregation rule.
func (r *mean) Spec() *Spec { return &r.spec }

// Solve sets k.Weights to those of the contributions' mean, weighted by mass.
func (*mean) Solve(k *Step) { k.average() }

// average fills the weights of the mean by mass.
func (k *Step) average() {
	total := 0.0
	for _, m := range k.Mass {
		total += m
	}
	if k.Idle = !(total > 0); !k.Idle {
		for i, m := range k.Mass {
			k.Weights[i] = m / total
		}
	}
}
