package rl

import (
	"math"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

func init() {
	objective.Register(objective.Def{
		Name:  "itakura_saito",
		Doc:   "a risk-averse actor-critic whose values are certainty equivalents",
		Paper: "arXiv:2505.16925",
		Formula: `With the risk aversion a and d = V − (r + gamma·V′), V′ held constant, the critic descends along

    itakura_saito   (exp(a·d) − a·d − 1)/a²
    emse            (exp(−a·V) − exp(−a·(V − d)))²/(2·a²)
    softplus        the gradient 2·d·σ(a·d)

and the policy along exp(a·d)/a, by the score function.`,
		Notes:   []string{"The theory is for gamma 1. With alpha 0 all three are half the squared error, which is the value that softplus reports. Exponents are capped at 30."},
		Hypers:  append([]optim.Hyper{number("alpha", 1, -100, 100, "risk aversion; below 0 risk is sought"), choice("value_loss", "loss of the critic", "itakura_saito", "emse", "softplus"), gammaHyper, entropyHyper}, networkHypers...),
		Columns: onPolicy, Estimate: true, Flat: true,
		Policy: &objective.Policy{World: "tables", Settings: []string{"world.epochs=1"},
			Own: func(v optim.Values, s objective.Shape) []layout.Tensor { return critic.tensors(v, s.Inputs, 1) }},
		Loss: func(b *batch) value {
			a, target := b.Float("alpha"), b.Get("rewards").Add(future(b, nextValues(b))).Detach()
			d := values(b).Sub(target)
			loss, regret := square(d).Scale(0.5), d.Detach()
			if a != 0 {
				utility := func(x value) value { return mapped(x, func(x float64) float64 { return math.Expm1(min(a*x, 30)) / a }) }
				switch regret = utility(d); b.Hyper.String("value_loss") {
				case "emse":
					own := utility(values(b).Neg())
					gap := utility(target.Neg()).Sub(own)
					loss = withSlope(square(gap).Scale(0.5), d, gap.Mul(own.Scale(a).Plus(1)))
				case "softplus":
					loss = withSlope(loss, d, d.Scale(2).Mul(d.Scale(a).Sigmoid()))
				default:
					loss = withSlope(regret.Sub(d).Scale(1/a), d, regret)
				}
			}
			return withEntropy(b, loss.Add(logp(b).Mul(regret)).Mean())
		},
	})
}
