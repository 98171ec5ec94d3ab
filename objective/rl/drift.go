package rl

import (
	"fmt"

	"tributary/objective"
	"tributary/optim"
)

// driftFeatures is how many inputs a learnt drift has.
const driftFeatures = 8

func init() {
	cleanRL := map[string]any{"clip_vf": 0.2, "value_loss": "max"}
	objective.Register(objective.Def{
		Name:  "dpo_drift",
		Doc:   "discovered policy optimisation: a smooth drift in place of PPO's clip",
		Paper: "Lu et al., NeurIPS 2022; luchris429/purejaxrl dpo_continuous_action.py",
		Formula: `With u = (ρ − 1)·A and k = alpha where A ≥ 0, elsewhere u = ln ρ·A and k = beta,

    −ρ·A + (u − k·tanh(u/k))₊

and the critic of ppo.`,
		Notes:   []string{"It is not direct preference optimisation, which has the same initials."},
		Hypers:  withDefaults(actorCriticHypers(number("alpha", 2, 1e-9, inf, "reach for positive advantages"), number("beta", 0.6, 1e-9, inf, "reach for negative advantages")), cleanRL),
		Columns: onPolicy, Estimate: true,
		Policy: actorCritic(nil),
		Loss: func(b *batch) value {
			a := advantages(b, 0)
			drift := func(u value, k float64) value { return u.Sub(u.Scale(1 / k).Tanh().Scale(k)).Above(0) }
			gain, harm := ratio(b).Plus(-1).Mul(a.Above(0)), logRatio(b).Mul(a.Sub(a.Above(0)))
			return withCritic(b, drift(gain, b.Float("alpha")).Add(drift(harm, b.Float("beta"))).Sub(ratio(b).Mul(a)))
		},
	})

	policy := actorCritic(nil)
	policy.Check = func(v optim.Values, _ objective.Shape) error {
		if hidden, out := len(v.List("hidden_weights")), len(v.List("out_weights")); hidden != driftFeatures*out {
			return fmt.Errorf("has %d hidden_weights for %d out_weights: want %d", hidden, out, driftFeatures*out)
		}
		return nil
	}
	objective.Register(objective.Def{
		Name:  "lpo_drift",
		Doc:   "learnt policy optimisation: the drift is a small network with given weights",
		Paper: "Lu et al., NeurIPS 2022; luchris429/discovered-policy-optimisation dpo/brax_drift.py",
		Formula: `With d = ln ρ, e = 1 − ρ and the features x = (d, d², e, e², and A times each),

    −ρ·A + (((ρ − clip(ρ))·A)₊ + tanh(x·hidden_weights)·out_weights − 0.0001)₊`,
		Notes: []string{"The authors found their weights by evolution strategies and did not publish them. Without weights the drift is PPO's."},
		Hypers: withDefaults(actorCriticHypers(clipHyper, optim.Hyper{Name: "ppo_init", Default: true, Doc: "the network adds to PPO's drift"},
			list("hidden_weights", "8 rows, one after the other"), list("out_weights", "one for each hidden unit")), cleanRL),
		Columns: onPolicy, Estimate: true, Policy: policy, Loss: learntDrift,
	})
}

func learntDrift(b *batch) value {
	a, r, d := advantages(b, 0), ratio(b), logRatio(b)
	drift := b.Tape().Number(-1e-4)
	if out := b.Hyper.List("out_weights"); len(out) > 0 {
		x := d.ConcatCols(square(d)).ConcatCols(not(r)).ConcatCols(square(not(r)))
		hidden := b.Tape().Matrix(driftFeatures, len(out), b.Hyper.List("hidden_weights"))
		drift = drift.Add(x.ConcatCols(x.Mul(a)).Dot(hidden).Tanh().Dot(b.Tape().Column(out)))
	}
	if c := b.Float("clip"); b.Hyper.Bool("ppo_init") {
		drift = drift.Add(r.Sub(r.Clip(1-c, 1+c)).Mul(a).Above(0))
	}
	return withCritic(b, drift.Above(0).Sub(r.Mul(a)))
}
