package objective

import (
	"math"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "cosmo",
		Doc:   "learns which columns of a table drive which, as a graph without cycles, by a priority for each column",
		Paper: "Massidda et al., ICLR 2024, arXiv:2309.08406; rmassidda/cosmo cosmolib/models/priority_linear_scm.py",
		Formula: `With W_ij = A_ij·σ((p_j − p_i − shift)/t), 0 on the diagonal,

    mean (X·W − X)² + l1·Σ|A| + l2·‖A‖ + priority_reg·‖p‖

The temperature t falls from init_temperature to temperature along a cosine.`,
		Notes: []string{"The temperature falls with every update; the authors lower it after each epoch.", "It can settle in a wrong order: try several seeds, and take the least test loss."},
		Hypers: graphHypers(number("init_temperature", 0.45, 1e-9, inf, "at the start"), number("temperature", 1e-3, 1e-9, inf, "at the end"),
			number("shift", 0.005, 0, inf, "by how much an effect's priority exceeds its cause's"),
			number("l1", 5e-4, 0, inf, "weight of Σ|A|"), number("l2", 2e-3, 0, inf, "weight of ‖A‖"), number("priority_reg", 2e-3, 0, inf, "weight of ‖p‖"),
			optim.Hyper{Name: "hard", Default: false, Doc: "a step in place of σ, with the gradient of σ"}),
		Problem: graphProblem(0.05, (*Batch).oriented), Unweighted: true,
		Own: func(v optim.Values, _ int) []layout.Tensor {
			priority := own("priority", v.Float("shift")/math.Sqrt2, 1, Width(v))
			priority.Init.Kind = layout.Normal
			return []layout.Tensor{own("adjacency", 0, Width(v), Width(v)), priority}
		},
		Loss: func(b *Batch) tape.Value {
			a := b.Get("adjacency")
			return b.unexplained(b.oriented()).Mean().Add(a.Abs().Sum().Scale(b.Float("l1"))).
				Add(frobenius(a).Scale(b.Float("l2"))).Add(frobenius(b.Get("priority")).Scale(b.Float("priority_reg")))
		},
	})
}

// oriented is W of cosmo.
func (b *Batch) oriented() tape.Value {
	p, cold := b.Get("priority"), b.Float("temperature")
	t := cold + (b.Float("init_temperature")-cold)*(1+math.Cos(math.Pi*b.moment.Stage.done()))/2
	lead := p.Sub(p.T()).Plus(-b.Float("shift"))
	open := lead.Scale(1 / t).Sigmoid()
	if b.Hyper.Bool("hard") {
		open = steered(lead.Step(0), open)
	}
	return b.Get("adjacency").Mul(open).Mul(b.identity(p.Cols()).Neg().Plus(1))
}
