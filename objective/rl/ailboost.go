package rl

import (
	"slices"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

// Expert is the prefix of the names of columns that hold stored expert transitions to imitate.
const Expert = "expert."

func init() {
	objective.Register(objective.Def{
		Name:  "ailboost",
		Doc:   "imitates stored moves: a discriminator against a weighted replay buffer gives the reward",
		Paper: "arXiv:2404.08513; Cornell-RL/ailboost agent/boosting.py",
		Formula: `Each rollout is a weak learner that enters the buffer with the weight eta. The discriminator D descends along

    rkl    exp(−D(expert)) + D(buffer)
    js     the cross-entropy of telling them apart
    wass   D(buffer) − D(expert)

plus penalty·(|∇D| − 1)² at points between the two. Soft actor-critic learns from the reward D(s, a).`,
		Notes:   []string{"It needs world.stored and never sees the world's rewards.", "Every update moves discriminator and policy; the authors alternate 100 and 1,000 steps."},
		Hypers:  softHypers(choice("divergence", "loss of the discriminator", "rkl", "js", "wass"), number("penalty", 10, 0, inf, "weight of the gradient penalty"), number("eta", 0.05, 1e-6, 0.999, "weight of the newest rollout")),
		Columns: []string{"observations", "actions", Expert + "actions"}, Estimate: true, Shadow: following,
		Policy: softPolicy(func(v optim.Values, s objective.Shape) []layout.Tensor {
			return []layout.Tensor{tensor("discriminator.w0", s.Inputs+2, v.Int("hidden"), 0.5), tensor("discriminator.w1", v.Int("hidden"), 1, 0.1)}
		}),
		Loss: func(b *batch) value {
			own := taken(b, "")
			weights := b.Tape().Full(own.Rows(), 1, 1)
			if kept := 1 + b.Shape.Replay; kept > 1 {
				settled := min(b.Moment().Epoch+1, uint64(4*kept))
				weights = b.Tape().Column(boostWeights(int(settled), kept, b.Float("eta"))).Gather(indices(b.Get("age")))
			}
			return discriminatorLoss(b, taken(b, Expert), own, weights).Add(soft(b, discriminate(b, own), b.Get("next_observations").Detach))
		},
	})
}

func discriminate(b *batch, x value) value {
	return withOne(x).Dot(b.Get("discriminator.w0")).Tanh().Dot(b.Get("discriminator.w1"))
}

func discriminatorLoss(b *batch, expert, own, weights value) value {
	e, p := discriminate(b, expert).Neg(), discriminate(b, own)
	switch b.Hyper.String("divergence") {
	case "rkl":
		e = e.Clip(-80, 80).Exp()
	case "js":
		e, p = e.Softplus(), p.Softplus()
	}
	between := own.Add(expert.Sub(own).Mul(draws(b, "mix", own.Rows(), rng.Key.Float64)))
	penalty := square(norm(gradient(discriminate(b, between), between)).Plus(-1)).Mean()
	return e.Mean().Add(meanBy(p, weights)).Add(penalty.Scale(b.Float("penalty")))
}

// boostWeights are those of the learners in a buffer with room for two or more, the newest first.
func boostWeights(learners, room int, eta float64) []float64 {
	w := []float64{1}
	for range learners - 1 {
		scale := 1 - eta
		if len(w) == room {
			w, scale = w[:room-1], scale/(1-w[room-1])
		}
		for i := range w {
			w[i] *= scale
		}
		w = slices.Insert(w, 0, eta)
	}
	return w
}
