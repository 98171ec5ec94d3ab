package objective

import (
	"math"

	"tributary/optim"
	"tributary/tape"
)

// Losses that need no reference.

func init() {
	registerAnswers(Def{
		Name:    "sft",
		Doc:     "imitates the chosen answers",
		Paper:   "supervised fine-tuning; the loss of Rewards-in-Context, Yang et al., ICML 2024",
		Formula: "Over the tokens of all chosen answers,\n\n    −mean logp",
		Columns: []string{"chosen"},
	}, answers.imitation)
	registerAnswers(Def{
		Name:  "simpo",
		Doc:   "compares log-probabilities per token, with a margin and no reference",
		Paper: "Meng et al., 2024",
		Formula: `The link of dpo on u, plus sft_weight times the loss of sft:

    u = logp(chosen)/len(chosen) − logp(rejected)/len(rejected) − gamma_beta_ratio`,
		Hypers:  linkHypers(2, targetMargin, number("sft_weight", 0, 0, inf, "weight of imitation")),
		Columns: withPairs(),
	}, func(a answers) tape.Value {
		u := a.margin(a.average(a.logp())).Plus(-a.Float("gamma_beta_ratio"))
		return a.link(u).Mean().Add(a.imitation().Scale(a.Float("sft_weight")))
	})
	registerAnswers(Def{
		Name:  "gamma_po",
		Doc:   "DPO or SimPO with a margin for each pair, smaller where the pair is ambiguous",
		Paper: "Sun et al., ACL 2025",
		Formula: `With x = beta times the margin of the base loss, γ₀ = beta·gamma_beta_ratio, and p from 19 steps of mirror descent over n pairs,

    p ← p·exp(−min(1, 0.5/tau)·(tau·(1 + ln(n·p)) + γ₀·σ(γ₀·n·p − x))), normalised
    dpo: −ln σ(x − γ₀·n·p + γ₀)    simpo: −ln σ(x − γ₀·n·p)`,
		Notes: []string{"The authors fill a batch up to 256 values of x from a queue. That is the optional column previous; the built-in worker keeps no queue, so give it a large batch."},
		Hypers: []optim.Hyper{strength(0.1), oneOf("base", "whose margin is taken", "dpo", "simpo"), targetMargin,
			number("tau", 1, 1e-9, inf, "pull towards equal margins")},
		Columns: withPairs("ref"),
	}, func(a answers) tape.Value {
		ratio := a.Float("gamma_beta_ratio")
		if a.is("base", "simpo") {
			u := a.margin(a.average(a.logp()))
			return a.logistic(u.Sub(a.marginShares(u).Scale(ratio)))
		}
		u := a.implicit()
		return a.logistic(u.Sub(a.marginShares(u).Plus(-1).Scale(ratio)))
	})
	registerOdds("orpo", "Hong, Lee and Thorne, arXiv:2403.07691", "imitates the chosen answer and raises its odds above the rejected one's", "ln σ(beta·(o(chosen) − o(rejected)))", 0.1,
		func(a answers, odds tape.Value) tape.Value { return a.logistic(a.margin(odds)) })
	registerOdds("asft", "Wang et al., arXiv:2409.10571", "raises the odds of the chosen answer and lowers the rejected one's, each by itself", "(ln σ(beta·o(chosen)) + ln σ(−beta·o(rejected)))", 1,
		func(a answers, odds tape.Value) tape.Value {
			return a.logistic(a.of("chosen", odds)).Add(a.logistic(a.of("rejected", odds).Neg()))
		})
}

var targetMargin = number("gamma_beta_ratio", 0.25, 0, inf, "margin to reach")

func (a answers) imitation() tape.Value {
	return a.of("chosen", a.total(a.logp())).Sum().Scale(-1 / max(1, a.of("chosen", a.Get("len")).Sum().Float()))
}

// marginShares is n·p of gamma_po for each pair.
func (a answers) marginShares(u tape.Value) tape.Value {
	if u.Rows() == 0 {
		return u
	}
	beta, tau := a.Float("beta"), a.Float("tau")
	x, gamma := u.Detach().Scale(beta).T(), beta*a.Float("gamma_beta_ratio")
	if a.Has("previous") {
		x = a.Get("previous").T().ConcatCols(x)
	}
	n := x.Cols()
	logP := a.tape.Full(1, n, -math.Log(float64(n)))
	shares := func() tape.Value { return logP.Exp().Scale(float64(n)) }
	for range 19 {
		s := shares()
		slope := s.Plus(1e-10 * float64(n)).Log().Scale(tau).Add(s.Scale(gamma).Sub(x).Sigmoid().Scale(gamma))
		logP = logP.Sub(slope.Scale(min(0.5/tau, 1))).LogSoftmax()
	}
	return shares().Columns(n-u.Rows(), n).T()
}

// registerOdds adds a loss that is imitation plus a term of the log-odds of answers.
func registerOdds(name, paper, doc, formula string, lambda float64, term func(a answers, odds tape.Value) tape.Value) {
	registerAnswers(Def{
		Name: name, Doc: doc,
		Paper:   paper + ", with beta as in Gorbatovski et al., arXiv:2502.01237",
		Formula: "With m = logp/len and the log-odds o = m − ln(1 − exp m),\n\n    −nll·m(chosen) − lambda·" + formula,
		Notes:   []string{"The two stages of Gorbatovski et al. are sft, then nll 0 and lambda 1 with a tuned beta."},
		Hypers: []optim.Hyper{strength(1), number("lambda", lambda, 0, inf, "weight of the odds"), number("nll", 1, 0, inf, "weight of imitation"),
			number("floor", 1e-7, 1e-12, 1, "least distance of m from 0")},
		Columns: withPairs(),
	}, func(a answers) tape.Value {
		m := a.average(a.logp())
		capped := a.within(m, -inf, -a.Float("floor"))
		odds := capped.Sub(capped.Exp().Neg().Plus(1).Log())
		return term(a, odds).Scale(a.Float("lambda")).Sub(a.of("chosen", m).Scale(a.Float("nll")))
	})
}
