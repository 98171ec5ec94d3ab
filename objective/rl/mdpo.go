package rl

import "tributary/objective"

func init() {
	const paper = "Tomar et al., ICLR 2022; manantomar/Mirror-Descent-Policy-Optimization"
	tsallis := number("q", 1, 1e-3, 2, "of the Tsallis entropy; 1 is Shannon's")
	objective.Register(objective.Def{
		Name:  "mdpo",
		Doc:   "mirror descent policy optimisation: a divergence from the old policy that weighs more and more",
		Paper: paper,
		Formula: `With t falling from 1 to 0 over the job,

    −ρ·A + KL(π‖π_old)/t

and the critic of ppo. With q ≠ 1 the divergence is ln_(2−q) π − ln_(2−q) π_old of the sampled action.`,
		Notes:   []string{"The authors scale the rate by t too: give optimizer.schedule the kind linear."},
		Hypers:  withDefaults(actorCriticHypers(tsallis), map[string]any{"clip_vf": 0.2, "value_loss": "max"}),
		Columns: onPolicy, Estimate: true,
		Policy: actorCritic(nil),
		Loss: func(b *batch) value {
			kl := divergence(b, b.Get("logits"), b.Get("old_logits"))
			if q := 2 - b.Float("q"); q != 1 {
				kl = logQ(logp(b), q).Sub(logQ(b.Get("old_logp"), q))
			}
			return withCritic(b, kl.Scale(1/(1-b.Moment().Progress)).Sub(ratio(b).Mul(advantages(b, 0))))
		},
	})
	objective.Register(objective.Def{
		Name:  "mdpo_off",
		Doc:   "off-policy mirror descent: soft actor-critic that stays near an older policy",
		Paper: paper,
		Formula: `With an action ã drawn by reparameterisation, the sum of

    ½·Σᵢ (Qᵢ(s, a) − r − gamma·V_target(s′))²
    ½·(V(s) − min Qᵢ(s, ã) + temperature·ln π(ã))²
    kl_coef·ln π(ã) + q·(temperature − kl_coef)·ln π_old(ã) − Q₁(s, ã)`,
		Notes: []string{
			"π_old is the shadow, which follows at the target's rate; the authors copy it every 1,000 steps. With kl_coef equal to temperature it is soft actor-critic.",
			"Mean and log standard deviation are bounded by tanh, in place of the authors' penalty on their squares. The defaults suit scaled rewards; theirs are 1 and 0.2.",
		},
		Hypers:  softHypers(tsallis, number("kl_coef", 0.05, 0, inf, "weight of the divergence")),
		Columns: offPolicy, Estimate: true, Shadow: following,
		Policy: softPolicy(nil),
		Loss: func(b *batch) value {
			loss := soft(b, b.Get("rewards"), func() value { return b.Get("next_observations") })
			old := column(b, "logp_pi_old", func() value { return LogProbability(b, b.Get(objective.Target+"logits"), drawn(b, "")) })
			return loss.Add(b.Get("logp_pi").Sub(old.Scale(b.Float("q"))).Mean().Scale(b.Float("kl_coef") - b.Float("temperature")))
		},
	})
}

// logQ is the q-logarithm of a probability that is given by its natural one; q is not 1.
func logQ(logp value, q float64) value {
	return logp.Clip(-40, 40).Scale(1 - q).Exp().Plus(-1).Scale(1 / (1 - q))
}
