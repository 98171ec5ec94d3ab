package objective

import (
	"math"

	"tributary/optim"
	"tributary/tape"
)

// GRPO, and the losses that give its clipped surrogate other advantages.

func init() {
	registerGroup(Def{
		Name:   "grpo",
		Doc:    "PPO without a critic: an answer is compared with the others to its prompt",
		Paper:  "Shao et al., 2024, as implemented by Liu et al., 2025",
		Hypers: groupSwitches(true),
	}, "(reward − mean)/(deviation + 1e-8)", answers.relative)
	registerGroup(Def{
		Name:   "dr_grpo",
		Doc:    "GRPO without its biases: it divides neither by the deviation nor by an answer's length",
		Paper:  "Liu et al., 2025",
		Hypers: groupSwitches(false),
	}, "reward − mean", answers.relative)
	registerGroup(Def{
		Name:  "difficulty_prior",
		Doc:   "GRPO in which hard prompts count more",
		Paper: "Chen et al., arXiv:2505.13261",
		Notes: []string{"With p the share of correct answers and s the strength, f is 1 + s·(1 − p), exp(s·(1 − p)) or 1/(p + s). These are reconstructions, not checked against the paper."},
		Hypers: []optim.Hyper{oneOf("weighting", "the function f", "linear", "exp", "inverse"),
			number("strength", 1, 1e-9, 20, "s in the function f")},
		Columns: []string{"correct"},
	}, "f(p)·(reward − mean)/(deviation + 1e-6)", func(a answers) tape.Value {
		p, s := a.groupMean(a.Get("correct")), a.Float("strength")
		f := p.Plus(-1).Scale(-s)
		switch a.Hyper.String("weighting") {
		case "linear":
			f = f.Plus(1)
		case "exp":
			f = f.Exp()
		default:
			f = p.Plus(s).Pow(-1)
		}
		return a.standardized(a.Get("reward"), 1e-6).Mul(f)
	})
	registerGroup(Def{
		Name:  "gcpo",
		Doc:   "GRPO that rewards the use of an aid only for prompts where it helps",
		Paper: "Wang et al., Findings of ACL 2026",
		Notes: []string{"k is 1 or −1 if the answers that may use the aid are more or less often correct than the others by epsilon, else 0.",
			"The sizes of the rewards are recalled, not checked against the paper."},
		Hypers: []optim.Hyper{number("epsilon", 0.1, 0, 1, "difference in accuracy that counts"), number("format", 0.1, 0, inf, "reward for a well-formed answer"),
			number("aux", 0.5, 0, inf, "reward for using the aid"), number("length_reward", 0.1, 0, inf, "reward for length"),
			number("max_len", 32, 1, inf, "length that gets all of it")},
		Columns: []string{"correct", "format", "with_aux", "uses_aux"},
	}, "standardized(correct + format + k·aux·uses_aux + length_reward·min(1, len/max_len))", func(a answers) tape.Value {
		correct, with, eps := a.Get("correct"), a.Get("with_aux"), a.Float("epsilon")
		accuracy := func(among tape.Value) tape.Value {
			return a.groupSum(correct.Mul(among)).Div(a.groupSum(among).Max(a.tape.Number(1)))
		}
		helps := accuracy(with).Sub(accuracy(with.Neg().Plus(1)))
		aid := helps.Step(eps).Sub(helps.Neg().Step(eps)).Mul(a.Get("uses_aux")).Scale(a.Float("aux"))
		length := a.within(a.Get("len").Scale(1/a.Float("max_len")), 0, 1).Scale(a.Float("length_reward"))
		return a.standardized(correct.Add(a.Get("format").Scale(a.Float("format"))).Add(aid).Add(length), 1e-8)
	})
	registerAnswers(Def{
		Name:  "spo_segment",
		Doc:   "PPO with a Monte Carlo advantage for each segment, on the tokens that were uncertain",
		Paper: "Guo et al., 2025",
		Formula: `With w = exp(logp − old), over the tokens sampled with a probability below threshold,

    −mean min(A·w, A·clip(w, 1 ± clip))`,
		Hypers:  []optim.Hyper{ratioClip("clip", 0.2), number("threshold", 0.9, 1e-9, 1, "probability from which a token is left alone")},
		Columns: []string{"segment_advantage", "old"},
	}, func(a answers) tape.Value {
		clip, uncertain := a.Float("clip"), a.Get("old").Neg().Step(-math.Log(a.Float("threshold")))
		loss := a.clipped(a.within(a.drift(), -10, 10).Exp(), a.Get("segment_advantage"), clip, clip)
		return loss.Mul(uncertain).Sum().Scale(1 / max(1, uncertain.Sum().Float()))
	})
}

// groupSwitches are what tells grpo from dr_grpo.
func groupSwitches(on bool) []optim.Hyper {
	return []optim.Hyper{{Name: "std", Default: on, Doc: "divide advantages by the group's deviation"},
		{Name: "length", Default: on, Doc: "divide by the answer's length instead of max_len"}, number("max_len", 3000, 1, inf, "constant in place of the length")}
}

func (a answers) relative() tape.Value {
	reward := a.Get("reward")
	if a.Hyper.Bool("std") {
		return a.standardized(reward, 1e-8)
	}
	return reward.Sub(a.groupMean(reward))
}

// registerGroup adds the loss of GRPO with an advantage for each answer.
func registerGroup(d Def, formula string, advantage func(a answers) tape.Value) {
	d.Formula = "With w = exp(logp − old) and x = ref − logp, over the tokens of each answer, and with statistics of its group,\n\n" +
		"    −min(A·w, A·clip(w, 1 ± clip)) + kl·(exp x − 1 − x)\n    A = " + formula
	d.Hypers = append(d.Hypers, ratioClip("clip", 0.2), number("kl", 0, 0, inf, "weight of the divergence from the reference"))
	d.Columns = append(d.Columns, "group", "reward", "old", "ref")
	registerAnswers(d, func(a answers) tape.Value {
		clip, by := a.Float("clip"), a.givenOr("advantage", func() tape.Value { return advantage(a) })
		loss := a.clipped(a.importance(a.drift()), a.perToken(by), clip, clip)
		if kl := a.Float("kl"); kl > 0 {
			loss = loss.Add(a.excess(a.within(a.gain().Neg(), -40, 40)).Scale(kl))
		}
		if byLength, has := a.Hyper["length"].(bool); has && !byLength {
			return a.total(loss).Scale(1 / a.Float("max_len"))
		}
		return a.average(loss)
	})
}
