package rl

import (
	"math"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

func init() {
	policy := twinPolicy(func(optim.Values, objective.Shape) []layout.Tensor { return []layout.Tensor{tensor("rho", 1, 1, 0)} })
	policy.Act = func(b *batch, z value) value {
		return z.Columns(0, 1).Tanh().ConcatCols(b.Tape().Full(z.Rows(), 1, math.Log(b.Float("noise"))))
	}
	objective.Register(objective.Def{
		Name:  "aro_ddpg",
		Doc:   "a deterministic policy that maximises the average reward, without a discount",
		Paper: "Saxena et al., ICML 2023; namansaxena9/ARO-DDPG ddpg_model.py",
		Formula: `With the learned average reward ρ, and primes for the target,

    ½·Σᵢ (Qᵢ(s, a) + ρ − r − min Q′ᵢ(s′, π′(s′)))² − min Qᵢ(s, π(s))

where the last term trains the policy alone. With gamma below 1 there is no ρ: it is DDPG with two critics.`,
		Notes: []string{
			"Every update moves critics, policy and target; the authors move the last two in every second one. Exploration noise is independent, theirs correlated.",
			"A time limit does not end the future, as it does in their code.",
		},
		Hypers:  append([]optim.Hyper{number("gamma", 1, 0, 1, "discount"), number("noise", 0.2, 0.01, 5, "standard deviation of exploration")}, deepHypers...),
		Columns: withNext, Estimate: true, Shadow: following, Policy: policy,
		Loss: func(b *batch) value {
			next := b.Get("next_observations").ConcatCols(b.Get(objective.Target+"next_logits").Columns(0, 1))
			target := b.Get("rewards").Add(future(b, twins[0].target(b, next).Min(twins[1].target(b, next)))).Detach()
			if b.Float("gamma") == 1 {
				target = target.Sub(b.Get("rho"))
			}
			x, own := taken(b, ""), b.Get("observations").ConcatCols(b.Get("logits").Columns(0, 1))
			critics := mse(twins[0].of(b, x), target).Add(mse(twins[1].of(b, x), target)).Scale(0.5)
			return critics.Sub(twins[0].fixed(b, own).Min(twins[1].fixed(b, own)).Mean())
		},
	})
}
