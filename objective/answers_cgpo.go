package objective

import (
	"cmp"
	"slices"

	"tributary/optim"
	"tributary/tape"
)

func init() {
	registerAnswers(Def{
		Name:  "cgpo",
		Doc:   "raises the reward among the answers that pass all judges",
		Paper: "Xu et al., 2024, as implemented for TRL",
		Formula: `With c = judge·σ(reward − reward of the group's base answer) and KL = logp − ref, both constant,

    crpg:   −Σ (w − mean w)·logp / tokens, w = c·max(0, 1 − KL/kl_max)
    codpo:  −ln σ(beta·u) − lambda·logp(chosen)/len, for the best passing against the worst violating answer
    crraft: −c·logp of the best passing answer with KL ≤ kl_max, or else of the base answer`,
		Notes: []string{"Groups in which nothing passes do not count in codpo and crraft."},
		Hypers: []optim.Hyper{oneOf("form", "see the formula", "crpg", "codpo", "crraft"), strength(0.1),
			number("lambda", 5, 0, inf, "weight of imitation in codpo"), number("kl_max", 5, 1e-9, inf, "largest log-ratio of an answer")},
		Columns: []string{"group", "reward", "judge", "base", "ref"},
	}, answers.constrained)
}

func (a answers) constrained() tape.Value {
	logp, gain, limit := a.total(a.logp()), a.total(a.gain()), a.Float("kl_max")
	reward, base, judge := a.Get("reward"), a.Get("base"), a.Get("judge")
	calibrated := reward.Sub(a.groupSum(reward.Mul(base))).Sigmoid().Mul(judge)
	sampled := func(i int) bool { return base.Data()[i] == 0 }
	if a.is("form", "crpg") {
		all := a.those(a.every(0, 1, logp.Rows()), sampled)
		w := calibrated.Mul(gain.Scale(-1 / limit).Above(-1)).Gather(all).Detach()
		return w.Sub(w.Mean()).Mul(logp.Gather(all)).Sum().Scale(-1 / max(1, a.Get("len").Gather(all).Sum().Float()))
	}
	// preferably are those of a set for which keep holds, or all if there are none.
	preferably := func(set []int, keep func(i int) bool) []int {
		if some := a.those(set, keep); len(some) > 0 {
			return some
		}
		return set
	}
	byReward := func(i, j int) int { return cmp.Compare(reward.Data()[i], reward.Data()[j]) }
	pairs, best, worst := a.is("form", "codpo"), a.tape.Ints(logp.Rows())[:0], a.tape.Ints(logp.Rows())[:0]
	a.lists("group", func(group []int) {
		if pairs {
			group = a.those(group, sampled)
		}
		if passing := a.those(group, func(i int) bool { return judge.Data()[i] > 0 && (pairs || gain.Data()[i] <= limit) }); len(passing) > 0 {
			best = append(best, slices.MaxFunc(preferably(passing, sampled), byReward))
			worst = append(worst, slices.MinFunc(preferably(group, func(i int) bool { return judge.Data()[i] == 0 }), byReward))
		}
	})
	loss := calibrated.Mul(logp).Gather(best).Neg()
	if pairs {
		loss = a.logistic(gain.Gather(best).Sub(gain.Gather(worst))).Sub(a.average(a.logp()).Gather(best).Scale(a.Float("lambda")))
	}
	return loss.Sum().Scale(1 / (float64(len(best)) + 1e-9))
}
