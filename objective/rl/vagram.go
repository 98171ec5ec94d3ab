package rl

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

const dynamics network = "dynamics"

func init() {
	objective.Register(objective.Def{
		Name:  "vagram",
		Doc:   "learns from a model of the world whose errors are weighted by the gradient of the value",
		Paper: "Voelcker et al., ICLR 2022; pairlab/vagram mbrl/models/vaml_mlp.py",
		Formula: `With g the gradient of a value function at the true next state s′, the model's loss is

    gradient   mean((g∘(ŝ′ − s′))²) + (r̂ − r)²
    taylor     (g·(ŝ′ − s′))² + (r̂ − r)²

averaged over the critic and its target. Soft actor-critic learns from ŝ′ and r̂.`,
		Notes: []string{
			"One model predicts one step; the authors have an ensemble of seven inside MBPO.",
			"Gradients are clipped as in the paper; the authors' code disables that.",
		},
		Hypers:  softHypers(choice("mode", "how errors are weighted; none is the squared error", "gradient", "taylor", "none"), number("clip_quantile", 0.95, 0, 1, "longer gradients of a batch are scaled to this quantile")),
		Columns: offPolicy, Estimate: true, Shadow: following,
		Policy: softPolicy(func(v optim.Values, s objective.Shape) []layout.Tensor {
			return dynamics.tensors(v, s.Inputs+1, s.Inputs+1)
		}),
		Loss: func(b *batch) value {
			n, truth := b.Shape.Inputs, b.Get("next_observations").Detach()
			out := dynamics.of(b, taken(b, ""))
			next, reward := b.Get("observations").Add(out.Columns(0, n)), out.Columns(n, n+1)
			model := valueAware(b, next.Sub(truth), gradient(critic.fixed(b, truth), truth), gradient(critic.target(b, truth), truth))
			return model.Add(mse(reward, b.Get("rewards"))).Add(soft(b, reward, next.Detach))
		},
	})
}

// valueAware is the loss of errors in the next state, for the gradients of value functions.
func valueAware(b *batch, errs value, gradients ...value) value {
	mode, sum := b.Hyper.String("mode"), b.Tape().Number(0)
	if mode == "none" {
		return square(errs).Mean()
	}
	for _, g := range gradients {
		lengths := norm(g)
		most := quantile(lengths.Data(), b.Float("clip_quantile"))
		weighted := errs.Mul(g.Detach()).Mul(mapped(lengths, func(x float64) float64 {
			if x > most {
				return most / x
			}
			return 1
		}))
		if mode == "taylor" {
			weighted = weighted.SumRows()
		}
		sum = sum.Add(square(weighted).Mean())
	}
	return sum.Scale(1 / float64(len(gradients)))
}

// quantile interpolates linearly.
func quantile(x []float64, level float64) float64 {
	x = slices.Sorted(slices.Values(x))
	whole, part := math.Modf(level * float64(len(x)-1))
	i := int(whole)
	return x[i] + part*(x[min(i+1, len(x)-1)]-x[i])
}
