package objective

import (
	"math"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Losses that tell the turns or steps of an answer apart.

// Degrees is the number of classes that the classification head of the objective `degree` predicts.
const Degrees = 4

func init() {
	registerAnswers(Def{
		Name:  "dmpo",
		Doc:   "DPO for answers of several turns, of which the early ones count more",
		Paper: "Shi et al., EMNLP 2024",
		Formula: `The logistic loss of dpo, with the log-ratio of a token in turn j of n, counted from 0, weighted by

    gammaʲ·(1 − gammaⁿ⁻ʲ)/(1 − gammaⁿ), or (n − j)/n for gamma 1`,
		Hypers:  []optim.Hyper{strength(0.1), number("gamma", 0.7, 1e-9, 1, "discount of a turn")},
		Columns: withPairs("ref", "turn"),
	}, func(a answers) tape.Value {
		turn, g := a.Get("turn").Data(), a.Float("gamma")
		weight := a.tape.Full(len(turn), 1, 0)
		a.spans(func(_, lo, hi int) {
			for t, n := lo, turn[hi-1]+1; t < hi; t++ {
				if weight.Data()[t] = (n - turn[t]) / n; g < 1 {
					weight.Data()[t] = (math.Pow(g, turn[t]) - math.Pow(g, n)) / (1 - math.Pow(g, n))
				}
			}
		})
		return a.logistic(a.margin(a.total(a.gain().Mul(weight))))
	})
	registerAnswers(Def{
		Name:  "full_step_dpo",
		Doc:   "raises the good steps of better answers and lowers the bad steps of worse ones",
		Paper: "Xu et al., 2025",
		Formula: `With the log-ratios g held constant, over the pairs of a group in which i has the higher reward,

    −mean σ(beta·(Σg(j) − Σg(i)))·(S₊(i) − S₋(j)), S± = Σ logp·σ(∓token_rate·g)·softmax(±temp·step_reward)`,
		Notes: []string{"The value is a surrogate, not a likelihood."},
		Hypers: []optim.Hyper{strength(0.1), number("temp", 1, 0, inf, "how much the rewards of steps matter"),
			number("token_rate", 1, 0, inf, "how soon a token that has moved counts less")},
		Columns:  []string{"group", "reward", "ref", "step_reward"},
		Estimate: true,
	}, func(a answers) tape.Value {
		g := a.gain().Detach()
		side := func(sign float64) tape.Value {
			share := a.tape.Full(g.Rows(), 1, 0)
			a.spans(func(_, lo, hi int) {
				copy(share.Data()[lo:], a.tape.Matrix(1, hi-lo, a.Get("step_reward").Data()[lo:hi]).Scale(sign*a.Float("temp")).Softmax().Data())
			})
			return a.total(a.logp().Mul(g.Scale(-sign * a.Float("token_rate")).Sigmoid()).Mul(share))
		}
		better, worse := a.ranked(a.Get("reward").Data())
		sum := a.total(g).Scale(a.Float("beta"))
		return sum.Gather(worse).Sub(sum.Gather(better)).Sigmoid().Mul(side(-1).Gather(worse).Sub(side(1).Gather(better)))
	})
	registerAnswers(Def{
		Name:    "degree",
		Doc:     "DPO with a head that learns how much of an answer was spoiled",
		Paper:   "Li et al., Findings of EMNLP 2024",
		Formula: "With the margin u of dpo,\n\n    −ln σ(beta·u) + weight·cross-entropy(head(degraded answer), degree)",
		Notes: []string{"The head is linear in the mean scores along the answer, where the paper has the last hidden state; the column degree_logits replaces it.",
			"The four degrees and the weight are recalled, not checked against the paper."},
		Hypers:  []optim.Hyper{strength(0.1), number("weight", 1, 0, inf, "of the head's loss")},
		Columns: withPairs("ref", "degraded", "degree"),
		Policy: &Policy{Own: func(_ optim.Values, s Shape) []layout.Tensor {
			return []layout.Tensor{own("head", 1/math.Sqrt(float64(s.Outputs)), s.Outputs, Degrees)}
		}},
	}, func(a answers) tape.Value {
		z := a.givenOr("degree_logits", func() tape.Value {
			return a.of("degraded", a.average(a.visited(a.Get("logits").Dot(a.Get("head")))))
		})
		return a.logistic(a.implicit()).Mean().Sub(z.LogSoftmax().GatherCols(a.indexes("degree")).Mean().Scale(a.Float("weight")))
	})
	registerAnswers(Def{
		Name:  "pqm",
		Doc:   "a process reward model: values rise along correct steps, and wrong steps lie below all of them",
		Paper: "Li and Li, ICLR 2025",
		Formula: `The mean over an answer's correct steps t, and its start (Q = 0) if a step is wrong, of

    ln(eps + 1 + Σ exp Q(correct steps up to t) + Σ exp(Q(wrong steps) + zeta)) − Q(t)`,
		Notes:   []string{"Q is the column q, or the sum up to the step of the tokens' scores less the reference's."},
		Hypers:  []optim.Hyper{number("zeta", 4, 0, inf, "margin between correct and wrong steps"), number("eps", 1e-5, 0, 1, "added inside the logarithm")},
		Columns: []string{"step_label", "ref_logits"},
	}, answers.rankedSteps)
}

func (a answers) rankedSteps() tape.Value {
	q := a.givenOr("q", func() tape.Value {
		g := a.shifted()
		return a.perToken(a.total(g)).Sub(a.toGo(g, 1)).Add(g)
	})
	label := a.Get("step_label").Data()
	// A row for each term, with the steps that it competes with; the rest of a row is out of reach.
	const absent = -1e30
	steps := a.those(a.every(0, 1, len(label)), func(t int) bool { return label[t] >= 0 })
	width := max(1, int(a.total(a.Get("step_label").Step(-1)).T().Top().Float()))
	most := len(steps) + a.n
	rivals, shift := a.tape.Ints(most*width), a.tape.Full(most, width, absent)
	weight, self, terms := a.tape.Full(most, 1, 0), a.tape.Full(len(label), 1, 0), 0
	a.spans(func(_, lo, hi int) {
		steps := a.those(a.every(lo, 1, hi-lo), func(t int) bool { return label[t] >= 0 })
		upTo := a.those(steps, func(t int) bool { return label[t] > 0 })
		if len(upTo) < len(steps) {
			upTo = append(upTo, -1) // the start
		}
		for _, last := range upTo {
			share := 1 / float64(len(upTo)*a.n)
			if weight.Data()[terms] = share; last >= 0 {
				self.Data()[last] = share
			}
			for k, t := range steps {
				if at := terms*width + k; label[t] == 0 || t <= last {
					rivals[at], shift.Data()[at] = t, (1-label[t])*a.Float("zeta")
				}
			}
			terms++
		}
	})
	if terms == 0 {
		return a.tape.Number(0)
	}
	all := q.Gather(rivals).Reshape(most, width).Add(shift).ConcatCols(a.tape.Full(most, 1, math.Log1p(a.Float("eps"))))
	return all.LogSumExp().Mul(weight).Sum().Sub(q.Mul(self).Sum())
}
