package objective

import (
	"slices"

	"tributary/optim"
	"tributary/tape"
)

// Losses that need the scores of the whole vocabulary at every token.

func init() {
	registerAnswers(Def{
		Name:  "wpo",
		Doc:   "DPO that weights a pair by how likely the policy would write it",
		Paper: "Zhou et al., 2024",
		Formula: `The loss of dpo times a constant weight:

    min(1, w(chosen)·w(rejected)), w = exp mean(logp − ln Σ p²)`,
		Hypers:  linkHypers(0.01),
		Columns: withPairs("ref"),
	}, func(a answers) tape.Value {
		w := a.average(a.logp().Sub(a.visited(a.Get("logits").LogSoftmax().Scale(2).LogSumExp()))).Detach()
		return a.link(a.implicit()).Mul(a.within(a.of("chosen", w).Add(a.of("rejected", w)), -inf, 0).Exp())
	})
	registerAnswers(Def{
		Name:  "ra_dpo",
		Doc:   "DPO that penalises the largest departures from the reference at each token",
		Paper: "Zhang et al., 2025",
		Formula: `With d = ln p_ref − ln p, and R = Σ p_ref·d over an answer's positions and the tokens whose d exceeds its quantile 1 − confidence,

    1: −ln σ(beta·(u − R(rejected) + R(chosen)))
    2: −ln σ(beta·(u − alpha·(R(rejected) − constant R(chosen))))

With risk erm, a position adds ln(Σ p_ref·exp(mu·d))/mu to R.`,
		Notes: []string{"With risk kl all tokens count, which is TDPO.", "The authors' code takes a quantile in each half of the vocabulary: split.",
			"Recalled: erm is the textbook's entropic risk, which the authors' code lacks. Its sign follows the upper tail of cvar, and the default of mu is ours."},
		Hypers: []optim.Hyper{strength(0.1), number("alpha", 0.5, 0, inf, "weight of the risk in variant 2"),
			{Name: "variant", Default: 1, Min: 1, Max: 2, Doc: "of the formula"}, oneOf("risk", "tail, all tokens, or entropic", "cvar", "kl", "erm"),
			number("confidence", 0.95, 0, 1, "share of the vocabulary in the tail"), {Name: "split", Default: false, Doc: "as the authors' code"},
			number("mu", 1, 1e-6, inf, "aversion to risk of erm")},
		Columns: withPairs("ref", "ref_logits"),
	}, func(a answers) tape.Value {
		ref := a.Get("ref_logits").LogSoftmax()
		d := ref.Sub(a.Get("logits").LogSoftmax())
		switch width := d.Cols(); {
		case !a.is("risk", "cvar"):
		case a.Hyper.Bool("split"):
			d = a.tail(d.Columns(0, width/2)).ConcatCols(a.tail(d.Columns(width/2, width)))
		default:
			d = a.tail(d)
		}
		byPosition := ref.Exp().Mul(d).SumRows()
		if mu := a.Float("mu"); a.is("risk", "erm") {
			byPosition = ref.Add(d.Scale(mu)).LogSumExp().Scale(1 / mu)
		}
		risk := a.total(a.visited(byPosition))
		if a.Hyper.Int("variant") == 1 {
			return a.logistic(a.implicit().Add(a.margin(risk)))
		}
		return a.logistic(a.implicit().Add(a.of("chosen", risk).Detach().Sub(a.of("rejected", risk)).Scale(a.Float("alpha"))))
	})
	registerAnswers(Def{
		Name:  "shiq",
		Doc:   "soft Q-learning on the scores themselves, from answers of any policy",
		Paper: "Clavier et al., 2025",
		Formula: `With v = beta·ln Σ exp(scores), summed over the tokens t of an answer,

    (Σ from t on (token_reward − beta·(logp − ref)) − v(t) + v_ref(t))²`,
		Notes:   []string{"Derived from summaries of the paper. Scores are values here: adding a constant to them changes the loss."},
		Hypers:  []optim.Hyper{strength(0.1)},
		Columns: []string{"token_reward", "ref", "ref_logits"},
	}, func(a answers) tape.Value {
		beta := a.Float("beta")
		value := a.visited(a.Get("logits").LogSumExp().Sub(a.Get("ref_logits").LogSumExp())).Scale(beta)
		return a.total(a.squared(a.toGo(a.Get("token_reward").Sub(a.gain().Scale(beta)), 1).Sub(value)))
	})
}

// tail is d where it exceeds the quantile 1 − confidence of its row, and 0 elsewhere. To exceed
// the interpolated quantile is to exceed the element below it.
func (a answers) tail(d tape.Value) tape.Value {
	width := d.Cols()
	sorted := a.tape.Full(1, width, 0).Data()
	below := a.constants(d.Rows(), func(i int) float64 {
		copy(sorted, d.Data()[i*width:])
		slices.Sort(sorted)
		return sorted[int((1-a.Float("confidence"))*float64(width-1))]
	})
	return d.Mul(d.Sub(below).Step(0))
}
