package rl

import (
	"slices"

	"tributary/objective"
	"tributary/optim"
)

func init() {
	objective.Register(objective.Def{
		Name:  "voice_grpo",
		Doc:   "GRPO for a classifier: labels are sampled from an older model and rewarded if they are right",
		Paper: "enkhtogtokh/voicegrpo train.py",
		Formula: `For each example a group of labels is drawn from the shadow. With their standardised rewards A and ρ = p/p_shadow,

    −min(ρ·A, clip(ρ, 1 ± clip)·A) + kl_coef·KL(p_shadow‖p) − ent_coef·entropy`,
		Notes: []string{"It takes data, not a world. The shadow is copied every 10 updates; the authors' every epoch.", "variant: voicegrpo is their code, which takes the maximum where A < 0.",
			"The authors' PPO has advantage: reward, group: 1, kl_coef: 0 and ent_coef: 0.01, and copies the shadow in every step. examples/pytorch/voice_moe.py has their mixture-of-experts transformer."},
		Hypers: []optim.Hyper{count("group", 20, 1, 1024, "labels drawn for each example; the reward of a single one is not standardised"), clipHyper, number("kl_coef", 0.01, 0, inf, "weight of the divergence"), choice("variant", "of the clip", "ppo", "voicegrpo"),
			choice("advantage", "the reward standardised within its group, or the reward itself", "standardized", "reward"), entropyHyper},
		Shadow:   func(optim.Values) optim.ShadowSpec { return optim.ShadowSpec{Rate: 1, Every: 10, Reference: true} },
		Estimate: true, Loss: groupOfLabels,
	})
}

func groupOfLabels(b *batch) value {
	logits, old, size := b.Get("logits"), b.Get(objective.Target+"logits"), b.Hyper.Int("group")
	example := b.Tape().Ints(len(b.Labels) * size)
	for i := range example {
		example[i] = i / size
	}
	actions := indices(column(b, "actions", func() value {
		x := b.Tape().Full(len(example), 1, 0)
		for i, e := range example {
			x.Data()[i] = float64(Sample(old.Data()[e*old.Cols():][:old.Cols()], b.Moment().Own.With(uint64(i))))
		}
		return x
	}))
	a := b.Tape().Full(len(example), 1, 0)
	for i, action := range actions {
		if action == b.Labels[example[i]] {
			a.Data()[i] = 1
		}
	}
	if b.Hyper.String("advantage") == "standardized" {
		for group := range slices.Chunk(a.Data(), size) {
			copy(group, GroupAdvantages(group, true, 1e-8))
		}
	}
	r, c := logits.Softmax().Div(old.Softmax().Plus(1e-8)).Gather(example).GatherCols(actions), b.Float("clip")
	loss := clippedSurrogate(r, a, c, c)
	if b.Hyper.String("variant") == "voicegrpo" {
		loss = r.Min(r.Clip(1-c, 1+c)).Mul(a).Neg()
	}
	loss = loss.Scatter(example, len(b.Labels)).Scale(1 / float64(size)).Add(divergence(b, old, logits).Scale(b.Float("kl_coef")))
	if c := b.Float("ent_coef"); c > 0 {
		return loss.Sub(entropy(b).Scale(c))
	}
	return loss
}
