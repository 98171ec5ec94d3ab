package rl

import (
	"fmt"
	"slices"

	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
)

func init() {
	register := func(name, doc, paper string, hypers []optim.Hyper, settings []string, notes ...string) {
		objective.Register(objective.Def{
			Name: name, Doc: doc, Paper: paper, Notes: notes,
			Formula: `A move is a token and an episode an answer. With whitened advantages A,

    m = max(−ρ·A, −clip(ρ, 1 − clip_low, 1 + clip_high)·A), at most −dual_clip·A where A < 0
    m + kl_coef·KL(π‖π_start) + vf_coef·½·max((V − R)², (V_clipped − R)²)

A is estimated with lambda, the value targets R with lambda_critic.`,
			Hypers: hypers, Columns: onPolicy, Estimate: true, Loss: tokenLoss,
			Shadow: func(v optim.Values) optim.ShadowSpec { return optim.ShadowSpec{Reference: v.Float("kl_coef") > 0} },
			Policy: &objective.Policy{World: "corridor", Sequences: true, Target: true, Settings: append([]string{"batch=8"}, settings...), Check: checkTokens, Earlier: wholeAnswers,
				Prepare: estimateTokens, Prepared: []string{"old_values", "advantages", "returns", "finished"},
				Own: func(v optim.Values, s objective.Shape) []layout.Tensor { return critic.tensors(v, s.Inputs, 1) }},
		})
	}
	register("ppo_token", "PPO for long answers, with a critic or with group advantages", "volcengine/verl trainer/ppo/core_algos.py", tokenHypers, nil)
	register("vc_ppo", "token PPO whose critic is trained first, and on Monte Carlo returns", "arXiv:2503.01491", withDefaults(tokenHypers, map[string]any{"lambda_critic": 1.0, "pretrain": 20}), nil,
		"The paper could not be read; the rule follows its description in VAPO. Pretraining lasts a fixed number of rollouts.")
	truncated := append(withDefaults(tokenHypers, map[string]any{"lambda_critic": 1.0, "finished_only": true}),
		optim.Hyper{Name: "whole_answers", Default: false, Doc: "when an answer ends, the critic also learns from its tokens in earlier windows"})
	register("t_ppo", "token PPO that learns from windows of unfinished answers", "arXiv:2506.15050", truncated, []string{"world.steps=96"},
		"Partly pinned: that an unfinished answer keeps the value of its last token is from second-hand summaries.",
		"The window is world.steps. With whole_answers, all tokens of a finished answer train the critic towards their Monte Carlo returns; that the paper uses all of them is recalled. Without it, the critic sees only an answer's last window.")
}

func wholeAnswers(v optim.Values) bool { return v["whole_answers"] == true }

var tokenHypers = append([]optim.Hyper{
	number("clip_low", 0.2, 1e-6, 1, "how far a ratio may fall"), number("clip_high", 0.2, 1e-6, 1, "how far a ratio may rise"), number("dual_clip", 3, 1, 1e9, "greatest ratio that counts where A < 0"),
	choice("aggregate", "of the tokens' losses", "token-mean", "seq-mean-token-sum", "seq-mean-token-mean", "seq-mean-token-sum-norm"),
	choice("advantage", "from the critic, or from the group with (GRPO) or without its deviation", "gae", "group", "centred"),
	number("gamma", 1, 0, 1, "discount"), lambdaHyper, number("lambda_critic", 0.95, 0, 1, "of the value targets"), number("alpha", 0, 0, inf, "above 0, lambda is 1 − 1/(alpha·length)"),
	count("pretrain", 0, 0, 1<<30, "rollouts in which only the critic learns"), {Name: "finished_only", Default: false, Doc: "the critic learns from finished answers only"},
	list("prior", "weights of the observation and a bias: a fixed term of the critic, as if it began as a reward model"),
	number("clip_vf", 0.5, 0, inf, "how far a value may move; 0: any distance"), number("vf_coef", 1, 0, inf, "weight of the value loss"), entropyHyper,
	number("kl_coef", 0, 0, inf, "weight of the divergence from the reference"), choice("kl", "its estimator", "k3", "k1", "k2"),
}, withDefaults(networkHypers, map[string]any{"layers": 0})...)

func checkTokens(v optim.Values, s objective.Shape) error {
	if n := len(v.List("prior")); n > 0 && n != s.Inputs+1 {
		return fmt.Errorf("has a prior of %d numbers: want %d weights and a bias", n, s.Inputs)
	}
	if v.String("advantage") != "gae" {
		return wholeEpisodes(s, true)
	}
	return nil
}

func tokenValues(b *batch) value {
	b.Put("values", withPrior(b, values(b), "observations"))
	return values(b)
}

// withPrior adds the critic's fixed term for the named column of observations to the values v.
func withPrior(b *batch, v value, observations string) value {
	if prior := b.Hyper.List("prior"); len(prior) > 0 {
		return v.Add(withOne(b.Get(observations)).Dot(b.Tape().Column(prior)))
	}
	return v
}

// estimateTokens prepares a rollout answer by answer. An unfinished one keeps the value of its
// last token.
func estimateTokens(b *batch) {
	b.Put("old_values", tokenValues(b))
	v := data(b, "old_values")
	all := Trace{data(b, "rewards"), v, slices.Clone(v), data(b, "terminated"), data(b, "truncated")}
	var advantages, returns, finished []float64
	for i, goesOn := range continues(b).Data() {
		if goesOn == 1 {
			all.Next[i] = v[i+1]
			continue
		}
		answer, lambda := all.cut(len(returns), i+1), b.Float("lambda")
		if alpha := b.Float("alpha"); alpha > 0 {
			lambda = max(0, 1-1/(alpha*float64(len(answer.Rewards))))
		}
		a, _ := answer.GAE(b.Float("gamma"), lambda, Bootstrap)
		_, r := answer.GAE(b.Float("gamma"), b.Float("lambda_critic"), Bootstrap)
		advantages, returns, finished = append(advantages, a...), append(returns, r...), append(finished, slices.Repeat(all.Terminated[i:i+1], len(r))...)
	}
	b.Put("returns", b.Tape().Column(returns))
	b.Put("finished", b.Tape().Column(finished))
	if b.Has(earlier + "rewards") {
		estimateEarlier(b)
	}
	if kind := b.Hyper.String("advantage"); kind != "gae" {
		b.Put("advantages", perMove(b, groupAdvantages(b, kind == "group")))
		return
	}
	b.Put("raw_advantages", b.Tape().Column(advantages))
	b.Put("advantages", whitened(b.Get("raw_advantages")))
}

// whitened has the guards of the reference, whose means divide by n + 1e-8.
func whitened(a value) value {
	n := float64(a.Rows())
	a = a.Sub(a.Sum().Scale(1 / (n + 1e-8)))
	return a.Div(square(a).Sum().Scale(n / (n + 1e-8) / max(1, n-1)).Plus(1e-8).Sqrt())
}

func tokenLoss(b *batch) value {
	loss := tokenCriticLoss(b).Scale(b.Float("vf_coef"))
	if b.Moment().Epoch < uint64(b.Hyper.Int("pretrain")) {
		return loss
	}
	a := b.Get("advantages")
	policy := clippedSurrogate(ratio(b), a, b.Float("clip_low"), b.Float("clip_high")).Min(a.Abs().Scale(b.Float("dual_clip")))
	if c := b.Float("kl_coef"); c > 0 {
		policy = policy.Add(klEstimate(b.Hyper.String("kl"), logp(b).Sub(LogProbability(b, b.Get(objective.Target+"logits"), b.Get("actions")))).Scale(c))
	}
	return withEntropy(b, loss.Add(overTokens(b, policy, mask(b))))
}

func tokenCriticLoss(b *batch) value {
	tokenValues(b)
	counted := mask(b)
	if b.Hyper.Bool("finished_only") {
		counted = counted.Mul(b.Get("finished"))
	}
	if !wholeAnswers(b.Hyper) && !b.Has(earlier+"values") {
		return overTokens(b, worseError(b), counted)
	}
	sums, lengths := earlierErrors(b)
	return overGames(b, sums.Add(perGame(b, worseError(b).Mul(counted))), lengths.Add(perGame(b, counted)))
}

// klEstimate estimates the divergence from a reference by the log-ratio d of a sample.
func klEstimate(kind string, d value) value {
	switch kind {
	case "k1":
		return d
	case "k2":
		return square(d).Scale(0.5)
	}
	d = d.Clip(-20, 20)
	return d.Neg().Exp().Add(d).Plus(-1).Clip(-10, 10)
}

// overTokens aggregates the losses of the tokens that count. Games without any do not count.
func overTokens(b *batch, loss, counted value) value {
	if b.Hyper.String("aggregate") == "token-mean" {
		return meanBy(loss, counted)
	}
	return overGames(b, perGame(b, loss.Mul(counted)), perGame(b, counted))
}

// overGames aggregates each game's sum of losses, given its number of tokens that count.
func overGames(b *batch, sums, lengths value) value {
	switch b.Hyper.String("aggregate") {
	case "token-mean":
		return sums.Sum().Scale(1 / max(1, lengths.Sum().Float()))
	case "seq-mean-token-mean":
		sums = sums.Div(lengths.Plus(1e-8))
	case "seq-mean-token-sum-norm":
		return sums.Sum().Scale(1 / float64(b.Shape.Steps))
	}
	return meanBy(sums, lengths.Step(0))
}
