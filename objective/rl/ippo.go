package rl

import (
	"math"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

func init() {
	policy := actorCritic(func(optim.Values, objective.Shape) []layout.Tensor { return []layout.Tensor{buffer("value_norm", 3)} })
	policy.Prepare = func(b *batch) {
		normalised := values(b)
		mean, std := valueNorm(b)
		b.Put("values", normalised.Scale(std).Plus(mean))
		b.Put("next_values", nextValues(b).Scale(std).Plus(mean))
		estimate(b)
		b.Put("old_values", normalised)
	}
	objective.Register(objective.Def{
		Name:  "ippo",
		Doc:   "independent PPO: the agents of a team share a policy, and each sees its own observation",
		Paper: "arXiv:2011.09533 (recalled); marlbenchmark/on-policy r_mappo.py",
		Formula: `The clipped surrogate of ppo. With R standardised by running moments, the critic descends along

    max(Huber(R − V), Huber(R − V_clipped))`,
		Notes: []string{"cartpole has teams: world.hyper.agents."},
		Hypers: withDefaults(actorCriticHypers(clipHyper, number("huber_delta", 10, 0, 1e30, "where the value loss turns linear"), optim.Hyper{Name: "valuenorm", Default: true, Doc: "returns are standardised"},
			number("beta", 0.99999, 0, 1, "decay of the running moments")), map[string]any{"clip_vf": 0.2, "vf_coef": 1.0, "value_loss": "max"}),
		Columns: onPolicy, Estimate: true, Policy: policy,
		Loss: func(b *batch) value {
			r, beta, delta := b.Get("returns"), b.Float("beta"), b.Float("huber_delta")
			b.Set("value_norm", b.Get("value_norm").Scale(beta).Add(withOne(r.Mean().ConcatCols(square(r).Mean())).Scale(1-beta)))
			mean, std := valueNorm(b)
			r = r.Plus(-mean).Scale(1 / std)
			errs := huber(r.Sub(clippedValues(b)), delta)
			if b.Hyper.String("value_loss") == "max" {
				errs = huber(r.Sub(values(b)), delta).Max(errs)
			}
			return withEntropy(b, meanBy(clipped(b, advantages(b, 0)).Add(errs.Scale(b.Float("vf_coef"))), mask(b)))
		},
	})
}

// valueNorm are the running moments of the returns.
func valueNorm(b *batch) (mean, std float64) {
	if !b.Hyper.Bool("valuenorm") {
		return 0, 1
	}
	sums := data(b, "value_norm")
	weight := max(sums[2], 1e-5)
	mean = sums[0] / weight
	return mean, math.Sqrt(max(sums[1]/weight-mean*mean, 0.01))
}
