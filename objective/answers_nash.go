package objective

import (
	"tributary/optim"
	"tributary/tape"
)

// Losses that seek the equilibrium of a preference, which no reward need explain.

const inIterations = "The reference is the policy at the start of an iteration: every 100 updates, or optimizer.shadow.every."

func init() {
	registerAnswers(Def{
		Name:  "inpo",
		Doc:   "a step of mirror descent towards the Nash policy in each iteration, from pairs alone",
		Paper: "Zhang et al., ICLR 2025",
		Formula: `With h = logp − tau/eta·initial − (1 − tau/eta)·ref,

    (h(chosen) − h(rejected) − 1/(2·eta))²`,
		Notes:   []string{inIterations},
		Hypers:  []optim.Hyper{number("eta", 0.0075, 1e-9, inf, "inverse step size of an iteration"), number("tau", 0.0025, 0, inf, "pull towards the initial policy")},
		Shadow:  iterated,
		Columns: withPairs("ref", "initial"),
	}, func(a answers) tape.Value {
		eta := a.Float("eta")
		h := a.gain().Add(a.Get("ref").Sub(a.Get("initial")).Scale(a.Float("tau") / eta))
		return a.squared(a.margin(a.total(h)).Plus(-0.5 / eta))
	})
	registerAnswers(Def{
		Name:    "sppo",
		Doc:     "self-play: regresses the log-ratio of an answer on its win rate",
		Paper:   "Wu et al., 2024",
		Formula: "The mean over both answers of a pair of\n\n    (logp − ref − (P − ½)/beta)²",
		Notes:   []string{inIterations, "The average policy converges; the last one may circle."},
		Hypers:  []optim.Hyper{strength(0.001), oneOf("form", "P is the win rate in the group, or against the other answer", "soft", "single")},
		Shadow:  iterated,
		Columns: withPairs("ref", "win_rate", "preference"),
	}, func(a answers) tape.Value {
		g, k := a.total(a.gain()), 1/a.Float("beta")
		if a.is("form", "single") {
			lead := a.Get("preference").Plus(-0.5).Scale(k)
			return a.squared(a.of("chosen", g).Sub(lead).ConcatCols(a.of("rejected", g).Add(lead)))
		}
		miss := g.Sub(a.Get("win_rate").Plus(-0.5).Scale(k))
		return a.squared(a.of("chosen", miss).ConcatCols(a.of("rejected", miss)))
	})
	registerAnswers(Def{
		Name:  "dno",
		Doc:   "DPO with soft labels from the win rates against the policy",
		Paper: "Rosset et al., 2024",
		Formula: `With the margin u of dpo and q = σ(win_rate(chosen) − win_rate(rejected)),

    −q·ln σ(eta·u) − (1 − q)·ln σ(−eta·u)`,
		Notes:   []string{inIterations, "The default of eta is not checked against the paper."},
		Hypers:  []optim.Hyper{number("eta", 0.1, 1e-9, inf, "inverse step size of an iteration")},
		Shadow:  iterated,
		Columns: withPairs("ref", "win_rate"),
	}, func(a answers) tape.Value {
		x := a.implicit().Scale(a.Float("eta"))
		return a.either(a.margin(a.Get("win_rate")).Sigmoid(), x.Neg().Softplus(), x.Softplus())
	})
	registerAnswers(Def{
		Name:  "online_nash",
		Doc:   "online mirror descent, Nash-MD and EGPO on the duels within a group",
		Paper: "Zhou et al., COLM 2025",
		Formula: `With g = logp − ref, and W the win rate of an answer against the opponent, over all pairs i, j of a group,

    omd, nash_md, egpo: mean (g(i) − g(j) − (W(i) − W(j))/beta)²
    ipo2:               Σ π(i)·π(j)·(g(i) − g(j) − (P(i beats j) − ½)/beta)²
    nash_md_pg:         −Σ constant[π·(W − beta·g)]·logp`,
		Notes: []string{
			"The opponent is the policy π, or for nash_md and nash_md_pg π^(1 − mix)·ref^mix. It is the group with importance weights against old, or against the column sampler if there is one.",
			"egpo is for optimizer.rule extragradient, without which it is omd, and one update per rollout: the opponent is the half point, and g keeps its value at old. Its derivative is taken at the half point, which for a table is the paper's step.",
		},
		Hypers: []optim.Hyper{strength(0.1), oneOf("algorithm", "see the formula", "omd", "egpo", "nash_md", "nash_md_pg", "ipo2"),
			number("mix", 0.1, 0, 1, "share of the reference in the opponent")},
		Columns: []string{"group", "duels", "ref", "old"},
	}, answers.nash)
}

func (a answers) nash() tape.Value {
	logp, ref, beta, mix := a.total(a.logp()), a.total(a.Get("ref")), a.Float("beta"), 0.0
	weight := logp.Sub(a.total(a.givenOr("sampler", func() tape.Value { return a.Get("old") }))).Detach()
	switch a.Hyper.String("algorithm") {
	case "egpo":
		logp = steered(a.total(a.Get("old")), logp)
	case "nash_md", "nash_md_pg":
		mix = a.Float("mix")
	}
	gain := logp.Sub(ref)
	opponent := weight.Sub(gain.Detach().Scale(mix))
	return a.overGroups(func(group []int) tape.Value {
		g, duels, policy := gain.Gather(group), a.Get("duels").Gather(group), weight.Gather(group).T().Softmax()
		miss := g.Sub(duels.Mul(opponent.Gather(group).T().Softmax()).SumRows().Scale(1 / beta))
		switch a.Hyper.String("algorithm") {
		case "ipo2":
			return a.squared(g.Sub(g.T()).Sub(duels.Plus(-0.5).Scale(1 / beta))).Mul(policy).Mul(policy.T()).Sum()
		case "nash_md_pg": // less the mean, which changes no expectation
			return policy.Dot(miss.Sub(policy.Dot(miss)).Detach().Mul(g)).Scale(beta)
		}
		return a.squared(miss.Sub(miss.Mean())).Mean().Scale(2)
	})
}
