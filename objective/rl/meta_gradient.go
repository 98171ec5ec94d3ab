package rl

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

const outerCritic network = "outer_critic"

func init() {
	objective.Register(objective.Def{
		Name:    "meta_gradient",
		Doc:     "A2C that learns its own discount, judged by a second value function",
		Paper:   "Bonnet, Midgley and Laterre 2022; instadeepai/outer-value-function-meta-rl",
		Formula: `The policy descends along the loss of A2C at the discount 0.9 + 0.1·σ(eta). A step of inner_lr on half of the games gives another policy, and eta descends along its loss on the other half at outer_discount. The advantages there come from a critic of that discount, or from the inner one, which biases eta downwards.`,
		Notes: []string{
			"The step that is differentiated is one of SGD on a linear policy: exact for model.kind softmax under sgd, a stand-in otherwise.",
			"Both halves were sampled before the step; the authors sample again after it. eta is objective.eta.",
		},
		Hypers: append([]optim.Hyper{{Name: "outer_value", Default: true, Doc: "the outer loss has its own critic"}, number("outer_discount", 1, 0, 1, "discount of the outer loss"), number("inner_lr", 0.5, 0, inf, "rate of the differentiated step"),
			lambdaHyper, number("ent_coef", 0.005, 0, inf, "weight of the entropy"), valueHyper, choice("normalize", "advantages are standardised over the rank's batch, or not", "none", "rank")}, networkHypers...),
		Columns: onPolicy, Estimate: true,
		Policy: &objective.Policy{World: "chain", Sequences: true, Check: discrete,
			Settings: []string{"model.kind=softmax", "world.epochs=1", "batch=8", "steps=500", "objective.hyper={lambda: 1, hidden: 8, ent_coef: 0}", "optimizer.rule=sgd", "optimizer.hyper.lr=2",
				"optimizer.groups=[{match: [objective.eta], rule: adam, hyper: {lr: 0.1}}, {match: [objective.*], rule: adam, hyper: {lr: 0.01}}]"},
			Own: func(v optim.Values, s objective.Shape) []layout.Tensor {
				return slices.Concat(critic.tensors(v, s.Inputs, 1), outerCritic.tensors(v, s.Inputs, 1), []layout.Tensor{tensor("eta", 1, 1, 0)})
			}},
		Loss: func(b *batch) value {
			discount := b.Get("eta").Sigmoid().Scale(0.1).Plus(0.9)
			v := column(b, "outer_values", func() value { return outerCritic.of(b, b.Get("observations")) })
			next := column(b, "next_outer_values", func() value { return outerCritic.of(b, b.Get("next_observations")) })
			outer := lambdaError(b, v, next, b.Tape().Number(b.Float("outer_discount")))
			inner := lambdaError(b, values(b), nextValues(b), discount.Detach())
			critics := square(inner).Scale(b.Float("vf_coef")).Add(square(outer)).Mean()
			if !b.Hyper.Bool("outer_value") {
				outer = lambdaError(b, values(b), nextValues(b), b.Tape().Number(b.Float("outer_discount")))
			}
			if inner.Rows() > b.Shape.Steps && b.Float("inner_lr") > 0 {
				meta := outerLoss(b, lambdaError(b, values(b).Detach(), nextValues(b), discount), outer.Detach())
				critics = critics.Add(meta.Sub(meta.Detach()))
			}
			if mean, std := moments(inner.Data(), 0); b.Hyper.String("normalize") == "rank" {
				inner = inner.Plus(-mean).Scale(1 / math.Sqrt(std*std+1e-5))
			}
			return withEntropy(b, critics.Sub(logp(b).Mul(inner.Detach()).Mean()))
		},
	})
}

// lambdaError is the λ-return less the value. The return depends on the discount, and not on values.
func lambdaError(b *batch, v, next, discount value) value {
	delta := b.Get("rewards").Add(next.Detach().Mul(not(b.Get("terminated"))).Mul(discount)).Sub(v.Detach())
	return backwardSum(b, delta, continues(b).Mul(discount).Scale(b.Float("lambda"))).Add(v.Detach().Sub(v))
}

// outerLoss returns the loss on the second half of the games after a step on the first half, as a function of the inner
// advantages.
func outerLoss(b *batch, inner, outer value) value {
	x, logits := withOne(b.Get("observations")), b.Get("logits").Detach()
	n := x.Rows() / b.Shape.Steps / 2 * b.Shape.Steps
	loss := func(step, advantages value, from int) value {
		l := logits.Add(x.Dot(step)).LogSoftmax()
		each := l.Exp().Mul(l).SumRows().Scale(b.Float("ent_coef")).Sub(l.GatherCols(indices(b.Get("actions"))).Mul(advantages))
		return Rows(each, from, 1, n).Mean()
	}
	zero := b.Tape().Full(x.Cols(), logits.Cols(), 0)
	b.Put("inner_grad", gradient(loss(zero, inner, 0), zero))
	b.Put("outer_loss", loss(b.Get("inner_grad").Scale(-b.Float("inner_lr")), outer, n))
	return b.Get("outer_loss")
}
