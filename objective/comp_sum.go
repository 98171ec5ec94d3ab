package objective

import (
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "comp_sum",
		Doc:   "a family from the exponential loss through cross-entropy to the absolute error; above 1 it resists wrong labels",
		Paper: "Mao, Mohri and Zhong, arXiv:2304.07288",
		Formula: `With p the softmax of the scores and y the label,

    (p_y^(τ−1) − 1)/(1−τ), and −ln p_y for τ = 1`,
		Notes: []string{
			"With wrong labels start at tau 1.7; tau above 1 is generalised cross-entropy with q = tau − 1.",
			"For tau below 1 the exponent (1−τ)·(−ln p_y) is capped, in value and gradient, where the formula overflows.",
		},
		Hypers: []optim.Hyper{number("tau", 1, 0, inf, "0 exponential, 1 cross-entropy, 2 absolute error"), number("cap", 80, 0, 700, "greatest exponent")},
		Same:   func(v optim.Values) bool { return v.Float("tau") == 1 },
		Loss:   func(b *Batch) tape.Value { return b.compSum(b.crossEntropy()) },
	})
}

// compSum is the loss of each example for its cross-entropy.
func (b *Batch) compSum(ce tape.Value) tape.Value {
	tau := b.Float("tau")
	if tau == 1 {
		return ce
	}
	e := ce.Scale(1 - tau)
	e = e.Sub(e.Above(b.Float("cap")).Detach()) // the gradient passes
	return e.Exp().Plus(-1).Scale(1 / (1 - tau))
}
