package objective

import (
	"fmt"
	"math"

	"tributary/optim"
	"tributary/tape"
)

// DPO, and the losses that change its link, its margin or add a term.

func init() {
	registerAnswers(Def{
		Name:  "dpo",
		Doc:   "raises the chosen answer of a pair above the rejected one, relative to a reference",
		Paper: "Rafailov et al., NeurIPS 2023",
		Formula: `With g = logp − reference_weight·ref, summed over an answer, and the margin u = g(chosen) − g(rejected),

    logistic: −(1 − label_smoothing)·ln σ(beta·u) − label_smoothing·ln σ(−beta·u)
    hinge:    max(0, 1 − beta·u)
    ipo:      (u − 1/(2·beta))²`,
		Notes:   []string{"reference_weight is the γ of Chen et al., NeurIPS 2024.", "TRL divides by the lengths before the square of ipo; this does not."},
		Hypers:  linkHypers(0.1, number("reference_weight", 1, 0, inf, "weight of the reference in the margin")),
		Columns: withPairs("ref"),
	}, func(a answers) tape.Value {
		return a.link(a.margin(a.total(a.logp()).Sub(a.total(a.Get("ref")).Scale(a.Float("reference_weight")))))
	})
	registerAnswers(Def{
		Name:  "discopop",
		Doc:   "DPO with a blend of the logistic and the exponential link",
		Paper: "Lu et al., 2024",
		Formula: `With x = beta·u for the margin u of dpo, and s = σ(x/tau),

    −(1 − s)·ln σ(x) + s·exp(−x)`,
		Notes:   []string{"Near x = 0 the loss rises with the margin, as in the authors' code: in letters a policy that starts at its reference moves the wrong way and stays there, unless tau is larger, such as 0.5."},
		Hypers:  []optim.Hyper{strength(0.05), number("tau", 0.05, 1e-9, 1, "width of the blend")},
		Columns: withPairs("ref"),
	}, func(a answers) tape.Value {
		x := a.implicit().Scale(-a.Float("beta"))
		y := x.Scale(1 / a.Float("tau"))
		return y.Sigmoid().Mul(x.Softplus()).Add(x.Sub(y.Softplus()).Exp())
	})
	registerAnswers(withLikelihood(Def{
		Name:  "rpo",
		Doc:   "DPO that also imitates the chosen answers, against over-optimisation",
		Paper: "Liu et al., NeurIPS 2024",
	}, 0.01, 0.005, "sum", "mean"), answers.regularized)
	registerAnswers(withLikelihood(Def{
		Name:   "irpo",
		Doc:    "rpo with the settings for pairs of a correct and a wrong answer, in iterations",
		Paper:  "Pang et al., 2024",
		Notes:  []string{inIterations},
		Shadow: iterated,
	}, 0.1, 1, "mean", "sum"), answers.regularized)
	registerAnswers(Def{
		Name:  "f_dpo",
		Doc:   "DPO under another divergence from the reference than the reverse KL",
		Paper: "Wang et al., ICLR 2024",
		Formula: `The loss of dpo with φ(g) for the log-ratio g of an answer:

    jsd: ln 2 + ln σ(g)    forward_kl: −exp(−g)    alpha: −exp(−alpha·g)/alpha    reverse_kl: g`,
		Notes: []string{"Exponents are capped at 80."},
		Hypers: []optim.Hyper{strength(0.1), oneOf("divergence", "from the reference", "jsd", "forward_kl", "alpha", "reverse_kl"),
			number("alpha", 0.3, 1e-9, 1, "of the divergence alpha")},
		Columns: withPairs("ref"),
	}, func(a answers) tape.Value {
		g := a.total(a.gain())
		power := func(k float64) tape.Value { return a.within(g.Scale(-k), -inf, 80).Exp().Scale(-1 / k) }
		switch a.Hyper.String("divergence") {
		case "jsd":
			g = g.Neg().Softplus().Neg().Plus(math.Ln2)
		case "forward_kl":
			g = power(1)
		case "alpha":
			g = power(a.Float("alpha"))
		}
		return a.logistic(a.margin(g))
	})
	registerAnswers(Def{
		Name:  "modpo",
		Doc:   "DPO for a weighted sum of the preference and other rewards",
		Paper: "Zhou et al., 2024",
		Formula: `The link of dpo on

    (u − Σₖ w[k]·(Rₖ(chosen) − Rₖ(rejected))/beta) / w[0]`,
		Notes: []string{"A job for each w traces the Pareto front."},
		Hypers: linkHypers(0.1, optim.Hyper{Name: "w", Default: optim.List{0.5, 0.5}, Min: 1e-9, Max: inf,
			Doc: "weights of the preference, then of each column of other_rewards"}),
		Columns: withPairs("ref", "other_rewards"),
		Policy: &Policy{Check: func(v optim.Values, _ Shape) error {
			if n := len(v.List("w")); n != 2 {
				return fmt.Errorf("has the preference and one other reward here: want 2 weights in objective.hyper.w, not %d", n)
			}
			return nil
		}},
	}, func(a answers) tape.Value {
		u, others, w := a.implicit(), a.margin(a.Get("other_rewards")), a.Hyper.List("w")
		for k := range others.Cols() {
			u = u.Sub(others.Columns(k, k+1).Scale(w[k+1] / a.Float("beta")))
		}
		return a.link(u.Scale(1 / w[0]))
	})
	registerAnswers(Def{
		Name:  "vpo",
		Doc:   "DPO with pessimism for fixed pairs, or optimism for pairs of the policy",
		Paper: "Cen et al., ICLR 2025",
		Formula: `With the margin u and the log-ratio g of dpo,

    −ln σ(beta·u) + sign·alpha·beta·mean g(calibration answers)`,
		Notes: []string{"Offline the calibration answers are the chosen ones, and the gradient is that of rpo. Online they are drawn from the reference.",
			"The default of alpha is recalled, not checked against the paper."},
		Hypers:  []optim.Hyper{strength(0.1), number("alpha", 0.01, 0, inf, "weight of the value term"), number("sign", -1, -1, 1, "−1 offline, 1 online")},
		Columns: withPairs("ref", "calibration"),
	}, func(a answers) tape.Value {
		value := a.of("calibration", a.total(a.gain())).Mean()
		return a.logistic(a.implicit()).Mean().Add(value.Scale(a.Float("sign") * a.Float("alpha") * a.Float("beta")))
	})
	registerAnswers(Def{
		Name:  "srpo",
		Doc:   "learns to answer and to revise an answer",
		Paper: "Choi et al., ICLR 2025",
		Formula: `With g(a|b) = beta times the log-ratio of a as a revision of b, w chosen and l rejected,

    (1 − alpha)·(g(w) + g(w|l) − g(l) − g(l|w) − 1)² + alpha/2·((g(w|l) − g(l|l) − ½)² + (g(w|w) − g(l|w) − ½)²)`,
		Notes:   []string{"The formula is derived, and alpha is recalled, not checked against the paper."},
		Hypers:  []optim.Hyper{strength(0.1), number("alpha", 0.5, 0, 1, "share of the loss of revising")},
		Columns: withPairs("ref", "revisions"),
	}, func(a answers) tape.Value {
		g, alpha := a.total(a.gain()).Scale(a.Float("beta")), a.Float("alpha")
		r := a.of("revisions", g).Reshape(a.Get("chosen").Rows(), 4)
		ww, wl, lw, ll := r.Columns(0, 1), r.Columns(1, 2), r.Columns(2, 3), r.Columns(3, 4)
		revising := a.squared(wl.Sub(ll).Plus(-0.5)).Add(a.squared(ww.Sub(lw).Plus(-0.5)))
		return a.squared(a.margin(g).Add(wl).Sub(lw).Plus(-1)).Scale(1 - alpha).Add(revising.Scale(alpha / 2))
	})
}

// withLikelihood completes a definition of [answers.regularized].
func withLikelihood(d Def, beta, eta float64, reduce ...string) Def {
	d.Formula = `With the margin u of dpo,

    sum:  −ln σ(beta·u) − eta·beta·logp(chosen)
    mean: −ln σ(beta·u) − eta·logp(chosen)/len(chosen)`
	d.Hypers = []optim.Hyper{strength(beta), number("eta", eta, 0, inf, "weight of imitation"), oneOf("reduce", "over the chosen tokens", reduce...)}
	d.Columns = withPairs("ref")
	return d
}

func (a answers) regularized() tape.Value {
	likelihood := a.total(a.logp()).Scale(a.Float("beta"))
	if a.is("reduce", "mean") {
		likelihood = a.average(a.logp())
	}
	return a.logistic(a.implicit()).Sub(a.of("chosen", likelihood).Scale(a.Float("eta")))
}
