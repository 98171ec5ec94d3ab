package rl

import "tributary/objective"

func init() {
	objective.Register(objective.Def{
		Name:    "a2c",
		Doc:     "advantage actor-critic: one gradient for each short rollout; with staleness −1 it is A3C",
		Paper:   "Mnih et al., arXiv:1602.01783; vwxyzjn/a2c_is_a_special_case_of_ppo",
		Formula: `    −ln π·A + vf_coef·(V − R)² − ent_coef·H`,
		Notes:   []string{"It equals ppo with one epoch, the whole rollout as the batch, lambda 1 and normalize none."},
		Hypers:  withDefaults(actorCriticHypers(), map[string]any{"lambda": 1.0, "normalize": "none"}),
		Columns: onPolicy, Estimate: true,
		Policy: actorCritic(nil, "world={games: 8, steps: 16, epochs: 1}", "batch=128", "steps=2000"),
		Loss:   func(b *batch) value { return withCritic(b, logp(b).Mul(advantages(b, 1)).Neg()) },
	})
}
