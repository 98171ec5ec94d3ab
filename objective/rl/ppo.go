package rl

import (
	"math"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

func init() {
	objective.Register(objective.Def{
		Name:  "ppo",
		Doc:   "proximal policy optimisation: many epochs on a rollout, with a clipped probability ratio",
		Paper: "Schulman et al. 2017, arXiv:1707.06347; DLR-RM/stable-baselines3 ppo/ppo.py; vwxyzjn/cleanrl ppo.py",
		Formula: `With the ratio ρ = π/π_old, GAE advantages A, value targets R and the entropy H,

    −min(ρ·A, clip(ρ, 1 ± clip)·A) + vf_coef·(V − R)² − ent_coef·H
    penalty   −ρ·A + β·KL(π_old‖π) in place of the first term
    plain     −ρ·A`,
		Notes: []string{
			"The critic is objective.critic.*. value_loss: max is CleanRL's.",
			"β doubles or halves after a rollout whose last batch is beyond 1.5 times or below two thirds of target_kl; several ranks take the geometric mean.",
			"With the clip, a batch beyond 1.5·target_kl gives the policy no gradient; the reference ends the epochs there.",
		},
		Hypers: actorCriticHypers(clipHyper, choice("surrogate", "what keeps the policy near the old one", "clip", "penalty", "plain"),
			number("beta", 1, 0, inf, "first weight of the penalty"), number("target_kl", 0, 0, inf, "divergence from the old policy to aim at; 0: none")),
		Columns: onPolicy, Estimate: true,
		Policy: actorCritic(func(v optim.Values, _ objective.Shape) []layout.Tensor {
			if v.String("surrogate") != "penalty" {
				return nil
			}
			return []layout.Tensor{buffer("doublings", 1)}
		}),
		Loss: func(b *batch) value {
			a, target := advantages(b, 1), b.Float("target_kl")
			switch b.Hyper.String("surrogate") {
			case "plain":
				return withCritic(b, ratio(b).Mul(a).Neg())
			case "penalty":
				kl, n := divergence(b, b.Get("old_logits"), b.Get("logits")).Mean(), b.Get("doublings")
				if b.Moment().Last && target > 0 {
					b.Set("doublings", n.Plus(doublings(kl.Float(), target)).Clip(-20, 20))
				}
				return withCritic(b, kl.Scale(b.Float("beta")*math.Exp2(n.Float())).Sub(ratio(b).Mul(a)))
			}
			policy := clipped(b, a)
			if target > 0 && ratio(b).Plus(-1).Sub(logRatio(b)).Mean().Float() > 1.5*target {
				policy = policy.Detach()
			}
			return withCritic(b, policy)
		},
	})
}

// doublings is how often the weight of the penalty doubles: 1, 0 or −1.
func doublings(kl, target float64) float64 {
	switch {
	case kl > 1.5*target:
		return 1
	case kl < target/1.5:
		return -1
	}
	return 0
}
