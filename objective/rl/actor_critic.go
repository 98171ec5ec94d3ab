package rl

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// What on-policy objectives with a state-value critic have in common.

const critic network = "critic"

var (
	gammaHyper   = number("gamma", 0.99, 0, 1, "discount")
	lambdaHyper  = number("lambda", 0.95, 0, 1, "of the advantage estimate")
	clipHyper    = number("clip", 0.2, 1e-6, 1, "how far a ratio may move from 1")
	entropyHyper = number("ent_coef", 0, 0, inf, "weight of the entropy")
	valueHyper   = number("vf_coef", 0.5, 0, inf, "weight of the value loss")
)

func actorCriticHypers(own ...optim.Hyper) []optim.Hyper {
	return slices.Concat(own, []optim.Hyper{gammaHyper, lambdaHyper, entropyHyper, valueHyper,
		choice("time_limit", "treatment of a truncated episode", Bootstrap, Mask, Brax),
		choice("normalize", "advantages are standardised over the rank's batch, the rollouts of all ranks, or not", "rank", "all", "none"),
		number("clip_vf", 0, 0, inf, "how far a value may move from the one at sampling; 0: any distance"),
		choice("value_loss", "squared error of the clipped value, or half the greater of that and the unclipped one", "clipped", "max"),
	}, networkHypers)
}

// actorCritic is the Policy of such an objective, with further tensors unless more is nil.
func actorCritic(more tensors, settings ...string) *objective.Policy {
	return &objective.Policy{World: "cartpole", Settings: settings, Prepare: estimate, Prepared: []string{"old_values", "advantages", "returns", "advantage_mean", "advantage_square"},
		Pooled: func(v optim.Values) bool { return v.String("normalize") == "all" },
		Own: func(v optim.Values, s objective.Shape) []layout.Tensor {
			all := critic.tensors(v, s.Inputs, 1)
			if v.String("normalize") == "all" {
				all = append(all, buffer("moments", 2))
			}
			return append(all, more.of(v, s)...)
		}}
}

func values(b *batch) value {
	return column(b, "values", func() value { return critic.of(b, b.Get("observations")) })
}

func nextValues(b *batch) value {
	return column(b, "next_values", func() value { return critic.of(b, b.Get("next_observations")) })
}

func traceOf(b *batch) Trace {
	return Trace{data(b, "rewards"), values(b).Data(), nextValues(b).Data(), data(b, "terminated"), data(b, "truncated")}
}

// estimate prepares the advantages and value targets of a rollout.
func estimate(b *batch) {
	var advantages, returns []float64
	all := traceOf(b)
	for lo := 0; lo < len(all.Rewards); lo += b.Shape.Steps {
		a, r := all.cut(lo, lo+b.Shape.Steps).GAE(b.Float("gamma"), b.Float("lambda"), b.Hyper.String("time_limit"))
		advantages, returns = append(advantages, a...), append(returns, r...)
	}
	a := b.Tape().Column(advantages)
	b.Put("old_values", values(b))
	b.Put("returns", b.Tape().Column(returns))
	b.Put("advantages", a)
	b.Put("advantage_mean", a.Mean().Spread(a.Rows(), 1))
	b.Put("advantage_square", square(a).Mean().Spread(a.Rows(), 1))
}

// advantages are those of the batch, standardised. The variance of a rank's divides by n − lost.
func advantages(b *batch, lost int) value {
	a := b.Get("advantages")
	switch b.Hyper.String("normalize") {
	case "all":
		// The two sums travel in a buffer with the first batch, which trains the critic alone.
		all := data(b, "moments")
		b.Set("moments", b.Get("advantage_mean").Mean().ConcatCols(b.Get("advantage_square").Mean()))
		if b.Moment().Reuse == 0 {
			return a.Scale(0)
		}
		return a.Plus(-all[0]).Scale(1 / (math.Sqrt(max(all[1]-all[0]*all[0], 1e-6*all[1])) + 1e-8)) // the floor is float32's rounding
	case "rank":
		return standardised(a, lost)
	}
	return a
}

// standardised leaves a single number as it is.
func standardised(a value, lost int) value {
	if a.Rows() < 2 {
		return a
	}
	mean, std := moments(a.Data(), lost)
	return a.Plus(-mean).Scale(1 / (std + 1e-8))
}

// clippedSurrogate is the loss of PPO's policy for each row.
func clippedSurrogate(ratio, advantages value, low, high float64) value {
	return ratio.Mul(advantages).Min(ratio.Clip(1-low, 1+high).Mul(advantages)).Neg()
}

func clipped(b *batch, advantages value) value {
	return clippedSurrogate(ratio(b), advantages, b.Float("clip"), b.Float("clip"))
}

// clippedValues stay within clip_vf of the old ones.
func clippedValues(b *batch) value {
	c := b.Float("clip_vf")
	if c == 0 {
		return values(b)
	}
	old := b.Get("old_values")
	return old.Add(values(b).Sub(old).Clip(-c, c))
}

// worseError is half the greater of the clipped and the unclipped squared error.
func worseError(b *batch) value {
	r := b.Get("returns")
	return square(values(b).Sub(r)).Max(square(clippedValues(b).Sub(r))).Scale(0.5)
}

// withEntropy subtracts the weighted entropy from a loss.
func withEntropy(b *batch, loss value) value {
	if c := b.Float("ent_coef"); c > 0 {
		return loss.Sub(entropy(b).Mean().Scale(c))
	}
	return loss
}

// withCritic completes the loss of a policy by those of the entropy and the critic.
func withCritic(b *batch, policy value) value {
	return withEntropy(b, policy.Mean()).Add(criticLoss(b))
}

func criticLoss(b *batch) value {
	c := b.Float("vf_coef")
	switch {
	case c == 0:
		return b.Tape().Number(0)
	case b.Hyper.String("value_loss") == "max":
		return worseError(b).Mean().Scale(c)
	}
	return mse(clippedValues(b), b.Get("returns")).Scale(c)
}
