package objective

import (
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "ldr",
		Doc:   "distributionally robust over the classes of each example, to resist wrong labels",
		Paper: "Zhu, Ying and Yang, ICML 2023; Optimization-AI/ICML2023_LDR loss.py",
		Formula: `With u = softplus(z)/mean(softplus(z)) of the K scores z and d_k = threshold·[k≠y] + u_k − u_y,

    λ·ln(1/K · Σ_k exp(d_k/λ))`,
		Notes:  []string{"The defaults are those of the paper's experiments; the class in its code has threshold 2 and lambda 1.", "The loss falls below 0 as the model learns."},
		Hypers: []optim.Hyper{number("threshold", 0.1, 0, inf, "margin that the label must lead by"), number("lambda", 10, 1e-9, inf, "strength of the regulariser: small values see the worst class only")},
		Signed: true,
		Loss: func(b *Batch) tape.Value {
			return b.robust(evened(b.Get("logits").Softplus()), b.tape.Number(b.Float("lambda")))
		},
	})
	Register(Def{
		Name:  "aldr",
		Doc:   "ldr with a regulariser that each example finds for itself",
		Paper: "Zhu, Ying and Yang, ICML 2023; Optimization-AI/ICML2023_LDR loss.py",
		Formula: `With u = z/mean|z| of the K scores z, d_k = threshold·[k≠y] + u_k − u_y and a number λ of each example, which begins as lambda0,

    λ·ln(1/K · Σ_k exp(d_k/λ)) − alpha·ln K/(2·lambda0)·(λ − lambda0)²
    λ ← lambda0·(1 − KL(q ‖ 1/K)/(alpha·ln K)) before that, with q = softmax(u/λ)`,
		Notes: []string{
			"The defaults are those of the paper's experiments; the class in its code has 1, 1 and 1, with which it learns much less.",
			"Each rank remembers the λ of all examples, 4 bytes each. With data.partition an example always meets the same rank.",
		},
		Hypers: []optim.Hyper{
			number("threshold", 0.1, 0, inf, "margin that the label must lead by"), number("lambda0", 10, 1e-9, inf, "strength of the regulariser at first"),
			number("alpha", 2, 1e-9, inf, "how far λ stays near lambda0; above 1 it stays positive"), {Name: "softplus", Default: false, Doc: "softplus of the scores in place of them"},
		},
		Signed: true,
		Memory: func(v optim.Values) float64 { return v.Float("lambda0") },
		Loss: func(b *Batch) tape.Value {
			u, log, first := b.Get("logits"), logf(float64(b.Get("logits").Cols())), b.Float("lambda0")
			if log == 0 {
				return u.SumRows().Scale(0)
			}
			if b.Hyper.Bool("softplus") {
				u = u.Softplus()
			}
			u = evened(u)
			q := u.Detach().Div(b.Get(Memory)).Softmax().Plus(1e-5)
			q = q.Div(q.SumRows())
			lambda := q.Mul(q.Log().Plus(log)).SumRows().Scale(-first / (b.Float("alpha") * log)).Plus(first)
			b.Set(Memory, lambda)
			far := lambda.Plus(-first)
			return b.robust(u, lambda).Sub(far.Mul(far).Scale(b.Float("alpha") * log / (2 * first)))
		},
	})
}

// evened divides scores by the mean of their sizes; zeros stay, without a gradient.
func evened(v tape.Value) tape.Value {
	mean := v.Abs().SumRows().Scale(1 / float64(v.Cols()))
	some := mean.Step(0)
	return v.Mul(some).Div(mean.Add(some.Neg().Plus(1)))
}

// robust is the smooth maximum of how far scores are ahead of that of the label.
func (b *Batch) robust(u, lambda tape.Value) tape.Value {
	d := u.Sub(u.GatherCols(b.Labels)).Add(b.tape.Full(u.Rows(), 1, -b.Float("threshold")).ScatterCols(b.Labels, u.Cols())).Plus(b.Float("threshold"))
	return d.Div(lambda).LogSumExp().Plus(-logf(float64(u.Cols()))).Mul(lambda)
}
