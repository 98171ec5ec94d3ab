package rl

import (
	"errors"
	"slices"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// What objectives with action values and a replay buffer have in common.

// twins are two critics of state and action.
var twins = [2]network{"q1", "q2"}

// following is a target that follows the parameters.
func following(optim.Values) optim.ShadowSpec { return optim.ShadowSpec{Rate: 0.005, Reference: true} }

// replaySettings take 32 batches from the buffer for each rollout.
var replaySettings = []string{"world={games: 4, steps: 16, epochs: 32, replay: 120}", "batch=64", "steps=4000"}

var deepHypers = withDefaults(networkHypers, map[string]any{"layers": 2})

func continuous(_ optim.Values, s objective.Shape) error {
	if !s.Continuous {
		return errors.New("needs continuous actions: try world.name=pendulum")
	}
	return nil
}

func discrete(_ optim.Values, s objective.Shape) error {
	if s.Continuous {
		return errors.New("needs discrete actions: try world.name=cartpole")
	}
	return nil
}

// twinPolicy is the Policy of an objective with the twins and more tensors. Its Gaussian has
// a mean in ±1 and a standard deviation from 0.03 to 0.6.
func twinPolicy(more tensors) *objective.Policy {
	return &objective.Policy{World: "pendulum", Settings: append([]string{"optimizer.shadow.rate=0.02"}, replaySettings...), Target: true, Check: continuous,
		Act: func(_ *batch, z value) value {
			return z.Columns(0, 1).Tanh().ConcatCols(z.Columns(1, 2).Plus(1).Tanh().Scale(1.5).Plus(-2))
		},
		Own: func(v optim.Values, s objective.Shape) []layout.Tensor {
			return slices.Concat(twins[0].tensors(v, s.Inputs+1, 1), twins[1].tensors(v, s.Inputs+1, 1), more(v, s))
		}}
}

// taken are the observations beside their actions, of the columns with a prefix.
func taken(b *batch, prefix string) value {
	return b.Get(prefix + "observations").ConcatCols(b.Get(prefix + "actions"))
}

// drawn are reparameterised actions under the logits with a prefix.
func drawn(b *batch, prefix string) value {
	return column(b, prefix+"drawn", func() value {
		mean, logStd := gaussian(b.Get(prefix + "logits"))
		return mean.Add(logStd.Exp().Mul(draws(b, prefix+"noise", mean.Rows(), rng.Key.Normal)))
	})
}

// draws is a column of random numbers.
func draws(b *batch, name string, n int, draw func(rng.Key, uint64) float64) value {
	return column(b, name, func() value {
		x, k := b.Tape().Full(n, 1, 0), b.Moment().Own.WithString(name)
		for i := range n {
			x.Data()[i] = draw(k, uint64(i))
		}
		return x
	})
}

// future is the discounted value of what follows a move.
func future(b *batch, next value) value {
	return next.Mul(not(b.Get("terminated"))).Scale(b.Float("gamma"))
}

func softHypers(own ...optim.Hyper) []optim.Hyper {
	return slices.Concat(own, []optim.Hyper{gammaHyper, number("temperature", 0.02, 0, inf, "weight of the entropy")}, deepHypers)
}

func softPolicy(more tensors) *objective.Policy {
	return twinPolicy(func(v optim.Values, s objective.Shape) []layout.Tensor {
		return append(critic.tensors(v, s.Inputs, 1), more.of(v, s)...)
	})
}

// soft is the loss of soft actor-critic with a state value, for moves with these rewards and
// next observations.
//
// Haarnoja et al., arXiv:1801.01290.
func soft(b *batch, rewards value, next func() value) value {
	target := rewards.Add(future(b, column(b, "next_values", func() value { return critic.target(b, next()) }))).Detach()
	cost := column(b, "logp_pi", func() value { return LogProbability(b, b.Get("logits"), drawn(b, "")) }).Scale(b.Float("temperature"))
	var chosen [2]value
	squares := b.Tape().Number(0)
	for i, q := range twins {
		squares = squares.Add(mse(column(b, string(q), func() value { return q.of(b, taken(b, "")) }), target))
		chosen[i] = column(b, string(q)+"_pi", func() value { return q.fixed(b, b.Get("observations").ConcatCols(drawn(b, ""))) })
	}
	squares = squares.Add(mse(values(b), chosen[0].Min(chosen[1]).Sub(cost).Detach()))
	return squares.Scale(0.5).Add(cost.Sub(chosen[0]).Mean())
}

var epsilonHyper = number("epsilon", 0.1, 1e-9, 1, "share of random actions")

// greedy is the best action of each row, the first among equals.
func greedy(q value) []int {
	best := q.Tape().Ints(q.Rows())
	for i := range best {
		row := q.Data()[i*q.Cols():][:q.Cols()]
		best[i] = max(0, slices.Index(row, slices.Max(row)))
	}
	return best
}

// explore are the logits of the ε-greedy policy of action values.
func explore(b *batch, q value) value {
	b.Put("action_values", q)
	e := b.Float("epsilon")
	return b.Tape().Full(q.Rows(), 1, 1-e).ScatterCols(greedy(q), q.Cols()).Plus(e / float64(q.Cols())).Log()
}
