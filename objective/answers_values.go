package objective

import (
	"math"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Losses that learn rewards or values of tokens.

func init() {
	returns := []optim.Hyper{number("gamma", 1, 0, 1, "discount"), number("lam", 0.95, 0, 1, "λ of the returns")}
	registerAnswers(Def{
		Name:    "bradley_terry",
		Doc:     "a reward model from pairs",
		Paper:   "Bradley and Terry, 1952; the loss of AceCoder, Zeng et al., 2025",
		Formula: "With R the column score, or the sum of the scores of an answer's tokens,\n\n    −ln σ(R(chosen) − R(rejected))",
		Columns: withPairs(),
	}, func(a answers) tape.Value {
		return a.margin(a.givenOr("score", func() tape.Value { return a.total(a.written(a.Get("logits"))) })).Neg().Softplus()
	})
	registerAnswers(Def{
		Name:  "apa",
		Doc:   "regresses the log-ratio of a token on its advantage",
		Paper: "Zhu et al., 2023",
		Formula: `With A the generalised advantage of token_reward − kl·(old − ref), over all tokens,

    square: (logp − old − A/lambda)² + vf/2·(value − return)²
    log:    −logp·exp(A/lambda) + vf/2·(value − return)²

With anchor ref, the square has logp − ref in place of logp − old, and kl has no effect.`,
		Notes: []string{"The authors' loss has anchor ref and whiten (microsoft/RLHF-APA). The defaults keep the results of stored jobs.",
			"log is advantage-weighted regression, the paper's baseline.", "Without the column old_value, advantages come from the present critic."},
		Hypers: append([]optim.Hyper{oneOf("form", "see the formula", "square", "log"), number("lambda", 1, 1e-9, inf, "temperature"),
			number("vf", 1, 0, inf, "weight of the critic's loss"), number("kl", 0.05, 0, inf, "penalty in the reward"),
			oneOf("anchor", "the policy that wrote the answers, or the reference", "old", "ref"),
			{Name: "whiten", Default: false, Doc: "A gets the mean 0 and the deviation 1 over the batch's tokens"}}, returns...),
		Columns: []string{"token_reward", "old", "ref", "states"},
		Policy:  &Policy{Own: func(_ optim.Values, s Shape) []layout.Tensor { return valueNet.tensors(s.Inputs, criticWidth) }},
	}, func(a answers) tape.Value {
		reward := a.Get("token_reward")
		if a.is("anchor", "old") {
			reward = reward.Sub(a.Get("old").Sub(a.Get("ref")).Scale(a.Float("kl")))
		}
		advantage, miss := a.fitted(a.stateValue(), reward)
		if a.Hyper.Bool("whiten") {
			advantage = whitened(advantage)
		}
		target, critic := advantage.Scale(1/a.Float("lambda")), miss.Scale(a.Float("vf"))
		if a.is("form", "log") {
			return critic.Sub(a.logp().Mul(a.importance(target)))
		}
		if a.is("anchor", "ref") {
			return critic.Add(a.squared(a.gain().Sub(target)))
		}
		return critic.Add(a.squared(a.drift().Sub(target)))
	})
	registerAnswers(Def{
		Name:    "vas",
		Doc:     "learns the values of a frozen policy's tokens, which then guide its sampling",
		Paper:   "Han et al., 2024",
		Formula: "Over all tokens of answers of the reference,\n\n    ½·mean (value − λ-return)²",
		Notes:   []string{"The value of a token is the column value, or its score less the reference's. The model is then the guided policy of strength 1."},
		Hypers:  returns,
		Columns: []string{"token_reward", "ref_logits"},
	}, func(a answers) tape.Value {
		value := a.givenOr("value", a.shifted)
		_, miss := a.fitted(value, a.Get("token_reward"))
		return miss
	})
	registerAnswers(Def{
		Name:  "ipl",
		Doc:   "offline Q-learning from pairs, with no reward model",
		Paper: "Hejna and Sadigh, 2023",
		Formula: `With r = Q − discount·constant V(next), u = Σr(chosen) − Σr(rejected) and e = target Q − V, the sum of

    Q:      softplus(u) − preference·u + chi2·mean r²
    V:      mean |expectile − [e < 0]|·e²
    policy: −mean constant[min(exp(e/beta), clip_score)]·logp`,
		Notes: []string{"There is one Q network, whose target is the shadow; the authors take the lesser of two. There is no unlabelled replay data."},
		Hypers: []optim.Hyper{number("discount", 0.99, 0, 1, "of the next value"), number("chi2", 0.5, 0, inf, "keeps rewards small"),
			number("expectile", 0.7, 0, 1, "of Q that V learns"), strength(0.33), number("clip_score", 100, 1, inf, "largest weight of a token")},
		Columns: withPairs("preference", "states"),
		Shadow:  follows(0.005, 1),
		Policy: &Policy{Target: true, Own: func(_ optim.Values, s Shape) []layout.Tensor {
			q := append(qNet.tensors(s.Inputs, criticWidth)[:2], own(qNet.w2, 0.1, criticWidth, s.Outputs), own(qNet.b2, 0.1, 1, s.Outputs))
			return append(q, valueNet.tensors(s.Inputs, criticWidth)...)
		}},
	}, answers.inverse)
}

// whitened returns the column x with the mean 0 and the sample variance 1.
func whitened(x tape.Value) tape.Value {
	centered := x.Sub(x.Mean())
	variance := centered.Mul(centered).Sum().Scale(1 / float64(max(1, x.Rows()-1)))
	return centered.Div(variance.Plus(1e-8).Sqrt())
}

// shifted is each token's score less the reference's.
func (a answers) shifted() tape.Value { return a.written(a.Get("logits").Sub(a.Get("ref_logits"))) }

// The critics, which see the column `states`.
var valueNet, qNet, targetNet = network("value"), network("q"), network(Target + "q")

const criticWidth = 24

// stateValue is the critic's value before each token.
func (a answers) stateValue() tape.Value {
	return a.givenOr("value", func() tape.Value { return a.visited(valueNet.of(a.Batch, a.Get("states"), false)) })
}

// tokenValue is a column, or a network's value of each token.
func (a answers) tokenValue(column string, n *small) tape.Value {
	return a.givenOr(column, func() tape.Value { return a.written(n.of(a.Batch, a.Get("states"), false)) })
}

// fitted returns the generalised advantage of each token, and half the squared error of its value.
func (a answers) fitted(value, reward tape.Value) (advantage, miss tape.Value) {
	old, gamma := a.givenOr("old_value", value.Detach), a.Float("gamma")
	next, _ := a.later(old, 1)
	advantage = a.toGo(reward.Add(next.Scale(gamma)).Sub(old), gamma*a.Float("lam"))
	return advantage, a.squared(value.Sub(advantage.Add(old))).Scale(0.5)
}

func (a answers) inverse() tape.Value {
	q, v := a.tokenValue("q", &qNet), a.stateValue()
	r := q.Sub(a.givenOr("next_value", func() tape.Value {
		next, _ := a.later(v.Detach(), 1)
		return next
	}).Scale(a.Float("discount")))
	u, e := a.margin(a.total(r)), a.tokenValue("target_q", &targetNet).Sub(v)
	critic := u.Softplus().Sub(u.Mul(a.Get("preference"))).Mean().Add(a.squared(r).Mean().Scale(a.Float("chi2")))
	value := e.Neg().Step(0).Plus(-a.Float("expectile")).Abs().Mul(a.squared(e))
	weight := a.within(e.Detach().Scale(1/a.Float("beta")), -inf, math.Log(a.Float("clip_score"))).Exp()
	return critic.Add(value.Sub(weight.Mul(a.logp())).Mean())
}
