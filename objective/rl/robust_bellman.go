package rl

import (
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

const secondary network = "secondary"

func init() {
	objective.Register(objective.Def{
		Name:  "robust_bellman",
		Doc:   "Q-learning without a target, on the Huber or absolute Bellman error",
		Paper: "arXiv:2205.08464; rlai-lab/Regularized-GradientTD TDRC.py",
		Formula: `The model's scores are action values. A second network h regresses d = r + gamma·max Q′ − Q. With ψ the identity, the clip to ±tau or the sign, the parameters move along

    correction    ψ(d)·∇Q − gamma·ψ(h)·∇Q′
    saddlepoint   ψ(h)·(∇Q − gamma·∇Q′)`,
		Notes: []string{"Partly pinned: the robust forms are derived from the conjugates, and whether the paper clips d could not be read.", "squared with beta 1 is TDRC (QRC), with beta 0 TDC."},
		Hypers: append([]optim.Hyper{choice("error", "of the Bellman equation", "huber", "absolute", "squared"), choice("form", "of the update", "correction", "saddlepoint"),
			number("tau", 1, 0, 1e30, "where Huber's error turns linear"), number("beta", 1, 0, inf, "decay of h's weights"), number("eta", 1, 0, inf, "factor of h's gradient"), gammaHyper, epsilonHyper},
			withDefaults(networkHypers, map[string]any{"layers": 0})...),
		Columns: withNext, Estimate: true, Flat: true,
		Policy: &objective.Policy{World: "tables", Settings: append([]string{"objective.hyper.gamma=0.9"}, replaySettings...), ActionValues: true, Act: explore, Check: discrete,
			Own: func(v optim.Values, s objective.Shape) []layout.Tensor {
				return secondary.tensors(v, s.Inputs, s.Outputs)
			}},
		Loss: func(b *batch) value {
			actions, next := indices(b.Get("actions")), b.Get("next_outputs")
			q, later := b.Get("outputs").GatherCols(actions), future(b, next.GatherCols(greedy(next)))
			d, h := b.Get("rewards").Add(later).Sub(q).Detach(), secondary.of(b, b.Get("observations")).GatherCols(actions)
			rho, first := column(b, "importance", func() value { return b.Tape().Number(1) }), d
			if b.Hyper.String("form") == "saddlepoint" {
				first = h
			}
			primary := influence(b, h).Mul(later).Sub(influence(b, first).Mul(q)).Mul(rho).Mean()
			last := b.Hyper.Int("layers")
			decay := square(b.Get(secondary.name(".w", last))).Sum().Add(square(b.Get(secondary.name(".b", last))).Sum()).Scale(b.Float("beta"))
			return primary.Sub(primary.Detach()).Add(mse(h, rho.Mul(d)).Add(decay).Scale(b.Float("eta") / 2))
		},
	})
}

// influence is the derivative of the chosen error, held constant.
func influence(b *batch, d value) value {
	switch b.Hyper.String("error") {
	case "huber":
		d = d.Clip(-b.Float("tau"), b.Float("tau"))
	case "absolute":
		d = d.Sign()
	}
	return d.Detach()
}
