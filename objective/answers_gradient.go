package objective

import (
	"math"

	"tributary/optim"
	"tributary/tape"
)

// Policy gradients on rewards of whole answers.

func init() {
	registerAnswers(Def{
		Name:  "p3o",
		Doc:   "a clipped policy gradient on the difference in reward of two answers",
		Paper: "Wu et al., 2023",
		Formula: `With ρ = exp(logp − old) of whole answers, d = r₁ − r₂ for r = reward − kl·(logp − ref), and constants in brackets,

    joint:    −½·min(k·z, k·clip(z, ±clip)), k = [d·ρ₁·ρ₂], z = ln(ρ₁/ρ₂)
    separate: −½·Σ over both orders min([d·ρ₂]·ρ₁, [d·clip ρ₂]·clip ρ₁)`,
		Notes:   []string{"The two forms of the clip are recalled, not checked against the paper."},
		Hypers:  []optim.Hyper{ratioClip("clip", 0.2), oneOf("form", "of the clip", "joint", "separate"), number("kl", 0, 0, inf, "penalty in the reward")},
		Columns: withPairs("reward", "old", "ref"),
	}, func(a answers) tape.Value {
		clip, x := a.Float("clip"), a.within(a.total(a.drift()), -maxLogRatio, maxLogRatio)
		d := a.margin(a.Get("reward").Sub(a.total(a.gain()).Scale(a.Float("kl")))).Detach()
		one, two := a.of("chosen", x).Exp(), a.of("rejected", x).Exp()
		if a.is("form", "joint") {
			k, z := d.Mul(one).Mul(two).Detach(), a.margin(x)
			return a.lesser(k.Mul(z), k.Mul(a.within(z, -clip, clip))).Scale(-0.5)
		}
		side := func(d, self, other tape.Value) tape.Value {
			return a.lesser(d.Mul(other).Mul(self), d.Mul(a.within(other, 1-clip, 1+clip)).Mul(a.within(self, 1-clip, 1+clip)))
		}
		return side(d, one, two.Detach()).Add(side(d.Neg(), two, one.Detach())).Scale(-0.5)
	})
	registerAnswers(Def{
		Name:  "remax",
		Doc:   "REINFORCE with the reward of the greedy answer as the baseline",
		Paper: "Li et al., 2024",
		Formula: `Over all tokens, for token t (from 0) of n,

    −mean constant[gammaⁿ⁻ᵗ·clip(reward − greedy_reward, ±clip_reward) − kl·(logp − ref)]·logp`,
		Notes: []string{"As in the authors' code, a token pays for its own divergence only."},
		Hypers: []optim.Hyper{number("gamma", 0.99, 0, 1, "discount"), number("kl", 0.05, 0, inf, "weight of the divergence from the reference"),
			number("clip_reward", 5, 0, inf, "largest difference of rewards")},
		Columns:  []string{"reward", "greedy_reward", "ref"},
		Estimate: true,
	}, func(a answers) tape.Value {
		lead := a.within(a.Get("reward").Sub(a.Get("greedy_reward")), -a.Float("clip_reward"), a.Float("clip_reward")).Data()
		returns, gamma := a.tape.Full(len(a.owner), 1, 0), a.Float("gamma")
		a.spans(func(answer, lo, hi int) {
			for t := lo; t < hi; t++ {
				returns.Data()[t] = math.Pow(gamma, float64(hi-t)) * lead[answer]
			}
		})
		return a.gain().Detach().Scale(a.Float("kl")).Sub(returns).Mul(a.logp())
	})
	registerAnswers(Def{
		Name:  "rpg",
		Doc:   "a policy gradient with the exact off-policy gradient of a KL term",
		Paper: "Zhang et al., ICLR 2026",
		Formula: `With A = reward − mean of the group, x = logp − old and w = exp x, over all tokens,

    differentiable: −min(A·w, A·clip w), at most −A·dual_clip for A < 0, + kl·D
    reinforce:      −constant[A·w − kl·dD/dx]·logp, with w clipped
    reinforce_clip: the same with A·w unclipped, and no gradient where the clips of the first form act
    D = w − x − 1 (ufkl), w·(x − 1) + 1 (urkl), −x (fkl), w·x (rkl)`,
		Notes: []string{"An answer alone in its group keeps its reward as the advantage."},
		Hypers: []optim.Hyper{oneOf("form", "see the formula", "differentiable", "reinforce", "reinforce_clip"),
			oneOf("divergence", "forward or reverse KL, u for unnormalised", "ufkl", "urkl", "fkl", "rkl"), number("kl", 1e-4, 0, inf, "its weight"),
			ratioClip("clip_low", 0.2), ratioClip("clip_high", 0.28), number("dual_clip", 10, 1, inf, "largest ratio for a negative advantage")},
		Columns: []string{"group", "reward", "old"},
	}, answers.regularizedGradient)
	registerAnswers(Def{
		Name:  "a_star_po",
		Doc:   "regresses the log-ratio on the optimal advantage; old answers stay valid",
		Paper: "Brantley et al., 2025",
		Formula: `With V = beta1·ln mean exp(ref_rewards/beta1) over answers of the reference, or their mean for beta1 0,

    (beta2·(logp − ref) + V − reward)²`,
		Hypers:  []optim.Hyper{number("beta1", 0.5, 0, inf, "temperature of the value"), number("beta2", 0.001, 1e-9, inf, "weight of the divergence from the reference")},
		Columns: []string{"reward", "ref_rewards", "ref"},
	}, func(a answers) tape.Value {
		rewards := a.Get("ref_rewards")
		k := float64(rewards.Cols())
		value := rewards.SumRows().Scale(1 / k)
		if beta := a.Float("beta1"); beta > 0 {
			value = rewards.Scale(1 / beta).LogSumExp().Plus(-math.Log(k)).Scale(beta)
		}
		return a.squared(a.total(a.gain()).Scale(a.Float("beta2")).Add(value).Sub(a.Get("reward")))
	})
}

// divergence is D of rpg and its derivative, at the log-ratio x.
func (a answers) divergence(x tape.Value) (d, slope tape.Value) {
	switch w := x.Exp(); a.Hyper.String("divergence") {
	case "fkl":
		return x.Neg(), a.tape.Number(-1)
	case "rkl":
		d, slope = w.Mul(x), w.Mul(x.Plus(1))
	case "ufkl":
		d, slope = a.excess(x), w.Plus(-1)
	default:
		d, slope = w.Mul(x.Plus(-1)).Plus(1), w.Mul(x)
	}
	return a.within(d, -10, 10), slope
}

func (a answers) regularizedGradient() tape.Value {
	lo, hi, dual, kl := a.Float("clip_low"), a.Float("clip_high"), a.Float("dual_clip"), a.Float("kl")
	reward, x := a.Get("reward"), a.within(a.drift(), -maxLogRatio, maxLogRatio)
	advantage, w := a.perToken(reward.Sub(a.groupMean(reward).Mul(a.groupSize().Step(1)))), x.Exp()
	if a.is("form", "differentiable") {
		loss := a.clipped(w, advantage, lo, hi)
		d, _ := a.divergence(x)
		return a.either(advantage.Neg().Step(0), a.lesser(loss, advantage.Scale(-dual)), loss).Add(d.Scale(kl))
	}
	near := a.within(w, 1-lo, 1+hi)
	_, slope := a.divergence(near.Log())
	if slope = slope.Scale(kl); a.is("form", "reinforce") {
		return slope.Sub(advantage.Mul(near)).Detach().Mul(a.logp())
	}
	limited := a.either(advantage.Step(0), a.within(w, 0, 1+hi), a.within(w, 1-lo, dual))
	outside := limited.Sub(w).Abs().Step(0)
	// At the two ordinary clips the authors' value has the other sign of the slope. No gradient passes there.
	slope = a.either(outside.Sub(limited.Sub(near).Step(0)).Step(0), slope.Neg(), slope)
	loss := slope.Sub(advantage.Mul(limited)).Detach().Mul(a.logp())
	return a.either(outside, loss.Detach(), loss)
}
