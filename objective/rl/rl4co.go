package rl

import (
	"cmp"
	"math"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

func init() {
	greedy := func(v optim.Values) bool { return v.String("baseline") == "rollout" }
	objective.Register(objective.Def{
		Name:  "rl4co",
		Doc:   "REINFORCE on whole solutions of a combinatorial problem, with a choice of baselines",
		Paper: "Berto et al. 2023; ai4co/rl4co models/rl/reinforce",
		Formula: `With the logits tanh_clipping·tanh(scores) and the return R of an episode,

    −(R − b)·ln π(episode)
    shared        b is the mean of the group (POMO)
    exponential   b is a moving average
    critic        b is a value of the first observation
    rollout       b is the return of a greedy episode from the same start`,
		Notes: []string{"The greedy episode is the shadow's, or the present policy's if a paired t-test on the rollout finds that better. The authors replace the older policy after such a test; the shadow is updated every 100 updates."},
		Hypers: append([]optim.Hyper{choice("baseline", "b", "shared", "exponential", "critic", "rollout"), choice("surrogate", "clip is PPO on the ratio of whole episodes", "reinforce", "clip"), clipHyper,
			number("beta", 0.8, 0, 1, "decay of the moving average"), number("alpha", 0.05, 0, 1, "level of the t-test"), count("warmup", 0, 0, 1<<30, "rollouts over which b turns from the moving average to the chosen one"),
			number("tanh_clipping", 10, 1e-3, 100, "bound of the logits"), entropyHyper}, networkHypers...),
		Columns: onPolicy, Estimate: true, Loss: reinforce,
		Shadow: func(v optim.Values) optim.ShadowSpec {
			if !greedy(v) {
				return optim.ShadowSpec{}
			}
			return optim.ShadowSpec{Rate: 1, Every: 100, Reference: true}
		},
		Policy: &objective.Policy{World: "tours", Sequences: true, Greedy: greedy, Prepare: prepareBaseline, Prepared: []string{"baseline"},
			Settings: []string{"world={games: 64, epochs: 1, hyper: {group: 8}}", "batch=64", "steps=1000", "objective.hyper.ent_coef=0.3"},
			Act:      func(b *batch, z value) value { return z.Tanh().Scale(b.Float("tanh_clipping")) },
			Check: func(v optim.Values, s objective.Shape) error {
				return cmp.Or(discrete(v, s), wholeEpisodes(s, v.String("baseline") == "shared"))
			},
			Own: func(v optim.Values, s objective.Shape) []layout.Tensor {
				if v.String("baseline") == "critic" {
					return append(critic.tensors(v, s.Inputs, 1), buffer("average", 1))
				}
				return []layout.Tensor{buffer("average", 1)}
			}},
	})
}

// firstMoves are the first rows of the games.
func firstMoves(b *batch, name string) value {
	return Rows(b.Get(name), 0, b.Shape.Steps, b.Get(name).Rows()/b.Shape.Steps)
}

// prepareBaseline stores the baselines that depend on other games of the rollout.
func prepareBaseline(b *batch) {
	switch b.Hyper.String("baseline") {
	case "shared":
		b.Put("baseline", perMove(b, perGame(b, b.Get("rewards")).Sub(groupAdvantages(b, false))))
	case "rollout":
		best := objective.Target + "greedy_return"
		if t, p := pairedTest(firstMoves(b, "greedy_return").Sub(firstMoves(b, best)).Data()); t > 0 && p < b.Float("alpha") {
			best = "greedy_return"
		}
		b.Put("baseline", b.Get(best))
	}
}

func reinforce(b *batch) value {
	r, at, loss := perGame(b, b.Get("rewards")), b.Moment(), b.Tape().Number(0)
	average := r.Mean()
	if beta := b.Float("beta"); at.Epoch > 0 || at.Reuse > 0 {
		average = b.Get("average").Scale(beta).Add(average.Scale(1 - beta))
	}
	b.Set("average", average)
	baseline := average
	switch b.Hyper.String("baseline") {
	case "critic":
		baseline = critic.of(b, firstMoves(b, "observations"))
		loss = mse(baseline, r)
	case "shared", "rollout":
		baseline = firstMoves(b, "baseline")
	}
	if n := b.Hyper.Int("warmup"); at.Epoch < uint64(n) {
		baseline = average.Add(baseline.Sub(average).Scale(float64(at.Epoch) / float64(n)))
	}
	a := r.Sub(baseline).Detach()
	policy := perGame(b, logp(b)).Mul(a).Neg()
	if c := b.Float("clip"); b.Hyper.String("surrogate") == "clip" {
		policy = clippedSurrogate(perGame(b, logRatio(b)).Clip(-20, 20).Exp(), a, c, c)
	}
	return withEntropy(b, loss.Add(policy.Mean()))
}

// pairedTest returns Student's t of differences and its one-sided p-value, by the finite series
// for whole degrees of freedom.
func pairedTest(differences []float64) (t, p float64) {
	mean, std := moments(differences, 1)
	freedom := len(differences) - 1
	if freedom < 1 || mean == 0 {
		return 0, 0.5
	}
	t = mean / std * math.Sqrt(float64(freedom+1))
	angle := math.Atan(math.Abs(t) / math.Sqrt(float64(freedom)))
	sin, cos := math.Sincos(angle)
	within, term := 0.0, sin
	if freedom%2 == 1 {
		within, term = angle*2/math.Pi, sin*cos*2/math.Pi
	}
	for k := freedom % 2; k < freedom; k += 2 {
		within += term
		term *= cos * cos * float64(k+1) / float64(k+2)
	}
	return t, (1 - within) / 2
}
