package rl

import (
	"math"
	"slices"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

const advantageModel, luckModel network = "advantage", "luck"

func init() {
	hypers := append([]optim.Hyper{gammaHyper, entropyHyper, number("vf_coef", 1.5, 0, inf, "weight of the residual")}, networkHypers...)
	own := func(v optim.Values, s objective.Shape) []layout.Tensor {
		return append(critic.tensors(v, s.Inputs, 1), advantageModel.tensors(v, s.Inputs, s.Outputs)...)
	}
	objective.Register(objective.Def{
		Name:  "dae",
		Doc:   "direct advantage estimation: PPO with advantages that a network learns from whole segments",
		Paper: "hrpan/dae algo/custom_ppo/ppo.py",
		Formula: `With A = f − Σ π_old·f, and for each start t of a segment of n steps,

    e = Σ_(k≥t) gamma^(k−t)·(r − A) + gamma^(n−t)·V(s_n) − V(s_t)

the loss is vf_coef·e² plus the clipped surrogate of A/√(mean Σ π_old·A²).`,
		Hypers:  append([]optim.Hyper{clipHyper}, hypers...),
		Columns: onPolicy, Estimate: true,
		Policy: &objective.Policy{World: "cartpole", Sequences: true, Own: own, Check: discrete, Settings: []string{"world={games: 32, steps: 32, epochs: 6}", "batch=8"},
			Prepared: []string{"bootstrap"}, Prepare: func(b *batch) { b.Put("bootstrap", nextValues(b)) }},
		Loss: func(b *batch) value {
			old, actions := b.Get("old_logits").Softmax(), indices(b.Get("actions"))
			a := centredAdvantages(b, old)
			scaled := a.Detach().Scale(1 / (math.Sqrt(old.Mul(square(a)).SumRows().Mean().Float()) + 1e-5))
			b.Put("normalized_advantages", scaled)
			return withEntropy(b, clipped(b, scaled.GatherCols(actions)).Mean()).Add(residual(b, a.GatherCols(actions), b.Get("bootstrap")))
		},
	})
	objective.Register(objective.Def{
		Name:  "dae_offpolicy",
		Doc:   "direct advantage estimation from old moves, with a term for the luck of transitions",
		Paper: "ICLR 2024, arXiv:2402.12874",
		Formula: `As dae, with A centred under the present policy, V(s_n) of the target, and r − A − gamma·B in the sum, where

    B = b(s, a, s′) − Σ p(s′|s, a)·b

The policy ascends Σ π·A.`,
		Notes:   []string{"p is a learned categorical distribution over the states of tables. The paper's is a conditional VAE, whose network could not be read."},
		Hypers:  append([]optim.Hyper{{Name: "luck", Default: true, Doc: "B is in the sum"}}, hypers...),
		Columns: append([]string{"next_states"}, offPolicy...), Estimate: true, Shadow: following,
		Policy: &objective.Policy{World: "tables", Sequences: true, Target: true, Check: discrete, Settings: []string{"world={games: 8, steps: 16, epochs: 16, replay: 20}", "batch=8", "objective.hyper.ent_coef=0.01"},
			Own: func(v optim.Values, s objective.Shape) []layout.Tensor {
				return slices.Concat(own(v, s), luckModel.tensors(v, s.Inputs+s.Outputs, s.Inputs), dynamics.tensors(v, s.Inputs+s.Outputs, s.Inputs))
			}},
		Loss: offPolicyDAE,
	})
}

func offPolicyDAE(b *batch) value {
	pi, actions := b.Get("logits").Softmax(), indices(b.Get("actions"))
	a := centredAdvantages(b, pi.Detach())
	loss, explained := withEntropy(b, pi.Mul(a.Detach()).SumRows().Mean().Neg()), a.GatherCols(actions)
	if b.Hyper.Bool("luck") {
		of := func(n network) value {
			return column(b, string(n)+"_outputs", func() value {
				return n.of(b, b.Get("observations").ConcatCols(b.Tape().Full(len(actions), 1, 1).ScatterCols(actions, pi.Cols())))
			})
		}
		logp, next := of(dynamics).LogSoftmax(), b.Get("next_states")
		loss = loss.Sub(logp.Mul(next).SumRows().Mean())
		explained = explained.Add(of(luckModel).Mul(next.Sub(logp.Detach().Exp())).SumRows().Scale(b.Float("gamma")))
	}
	return loss.Add(residual(b, explained, column(b, "bootstrap", func() value { return critic.target(b, b.Get("next_observations")) })))
}

func centredAdvantages(b *batch, pi value) value {
	f := column(b, "advantage_outputs", func() value { return advantageModel.of(b, b.Get("observations")) })
	return f.Sub(pi.Mul(f).SumRows())
}

// residual is the weighted loss of what values and explained rewards leave of the returns.
func residual(b *batch, explained, bootstrap value) value {
	c := continues(b)
	rest := b.Get("rewards").Sub(explained).Add(future(b, bootstrap).Mul(not(c)))
	b.Put("value_loss", mse(backwardSum(b, rest, c.Scale(b.Float("gamma"))), values(b)))
	return b.Get("value_loss").Scale(b.Float("vf_coef"))
}
