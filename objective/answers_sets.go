package objective

import (
	"tributary/optim"
	"tributary/tape"
)

// Losses that set the better answers of a group against the worse.

func init() {
	registerAnswers(Def{
		Name:  "mpo",
		Doc:   "DPO for sets: the answers above the group's mean reward against all",
		Paper: "Gupta et al., 2024",
		Formula: `With d = reward − mean of the group and s = beta·(logp − ref) + alpha·|d|ᵖ,

    ln Σ exp s − ln Σ over d > 0 of exp s`,
		Notes:   []string{"The absolute value is recalled, not checked against the paper."},
		Hypers:  []optim.Hyper{strength(0.1), number("alpha", 1, 0, inf, "weight of outstanding answers"), number("p", 1, 0, 2, "power of the distance from the mean")},
		Columns: []string{"group", "reward", "ref"},
	}, func(a answers) tape.Value {
		d := a.Get("reward").Sub(a.groupMean(a.Get("reward")))
		s := a.total(a.gain()).Scale(a.Float("beta")).Add(d.Abs().Pow(a.Float("p")).Scale(a.Float("alpha")))
		return a.overGroups(func(group []int) tape.Value {
			better := a.those(group, func(i int) bool { return d.Data()[i] > 0 })
			if len(better) == 0 {
				return a.tape.Number(0)
			}
			return s.Gather(group).T().LogSumExp().Sub(s.Gather(better).T().LogSumExp())
		})
	})
	registerAnswers(Def{
		Name:  "disco",
		Doc:   "scores correct answers above wrong ones, within a trust region",
		Paper: "Li et al., NeurIPS 2025",
		Formula: `With s the mean over an answer of logp (logL) or of w = exp(logp − old) (Lratio), and KL = mean(w − 1 − ln w),

    tau·ln mean exp(s(wrong)/tau) − mean s(correct) + beta/2·max(0, KL − delta)²`,
		Notes: []string{"discob takes the plain mean over wrong answers. The paper has tau 1 for Lratio.", "KL is that of the rank's batch; the authors' code takes it over all ranks."},
		Hypers: []optim.Hyper{oneOf("form", "over wrong answers", "disco", "discob"), oneOf("score", "of an answer", "logL", "Lratio"),
			number("tau", 10, 1e-9, inf, "temperature over wrong answers"), number("beta", 1000, 0, inf, "weight of the penalty"),
			number("delta", 1e-4, 0, inf, "divergence that is free")},
		Columns: []string{"group", "correct", "old"},
	}, answers.discriminative)
	registerAnswers(Def{
		Name:  "trpa",
		Doc:   "DPO on all pairs of a group that rules put at different levels, within a trust region",
		Paper: "Su et al., 2025",
		Formula: `With z = (logp − ref)/len and y = old − logp, over the pairs in which i has the better level,

    −mean ln σ(k·(z(i) − z(j))) + kl·mean min(10, exp y − y − 1), k = beta, times anisotropy if i has level 1`,
		Notes: []string{"A batch without a pair raises z at level 1 and lowers it elsewhere."},
		Hypers: []optim.Hyper{strength(0.1), number("anisotropy", 2.5, 0, inf, "factor for pairs won at the best level"),
			number("kl", 0.001, 0, inf, "weight of the divergence from the sampling policy")},
		Columns: []string{"group", "level", "ref", "old"},
	}, func(a answers) tape.Value {
		z, lower := a.average(a.gain()), a.Get("level").Step(1)
		loss := a.either(lower, z, z.Neg()).Softplus()
		if better, worse := a.ranked(a.Get("level").Neg().Data()); len(better) > 0 {
			u := z.Gather(better).Sub(z.Gather(worse))
			loss = a.logistic(a.either(lower.Gather(better), u, u.Scale(a.Float("anisotropy"))))
		}
		kl := a.within(a.excess(a.within(a.drift().Neg(), -maxLogRatio, maxLogRatio)), -10, 10)
		return loss.Mean().Add(kl.Mean().Scale(a.Float("kl")))
	})
}

func (a answers) discriminative() tape.Value {
	x, s := a.within(a.drift(), -maxLogRatio, maxLogRatio), a.logp()
	if a.is("score", "Lratio") {
		s = x.Exp()
	}
	s = a.average(s)
	correct, tau := a.Get("correct").Data(), a.Float("tau")
	loss := a.overGroups(func(group []int) tape.Value {
		right := s.Gather(a.those(group, func(i int) bool { return correct[i] > 0 }))
		wrong := s.Gather(a.those(group, func(i int) bool { return correct[i] <= 0 }))
		switch {
		case right.Rows() == 0 || wrong.Rows() == 0:
			return a.tape.Number(0)
		case a.is("form", "discob"):
			return wrong.Mean().Sub(right.Mean())
		}
		return logs{wrong.Scale(1 / tau)}.meanExp().Scale(tau).Sub(right.Mean())
	})
	return loss.Add(a.squared(a.excess(x).Mean().Above(a.Float("delta"))).Scale(a.Float("beta") / 2))
}
