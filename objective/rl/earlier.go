package rl

import "tributary/objective"

// This file lets T-PPO's critic learn from the tokens that an answer had before the window in which it ends.

const earlier = objective.Earlier

// earlierValues returns the critic's values of the earlier tokens.
func earlierValues(b *batch) value {
	return column(b, earlier+"values", func() value {
		const observations = earlier + "observations"
		return withPrior(b, critic.of(b, b.Get(observations)), observations)
	})
}

// estimateEarlier prepares the old values and the Monte Carlo returns of the earlier tokens. They lead to the first
// answer of each game's window.
func estimateEarlier(b *batch) {
	rewards, goesOn, gamma, steps := data(b, "rewards"), continues(b).Data(), b.Float("gamma"), b.Shape.Steps
	before, present := data(b, earlier+"rewards"), data(b, earlier+"mask")
	games := len(rewards) / steps
	returns, rows := make([]float64, len(before)), len(before)/games
	for g := range games {
		later := 0.0
		for i := (g+1)*steps - 1; i >= g*steps; i-- {
			later = rewards[i] + gamma*goesOn[i]*later
		}
		for i := (g+1)*rows - 1; i >= g*rows; i-- {
			if present[i] != 0 {
				later = before[i] + gamma*later
				returns[i] = later
			}
		}
	}
	b.Put(earlier+"returns", b.Tape().Column(returns))
	b.Put(earlier+"old_values", earlierValues(b))
}

// earlierErrors returns, for each game, the sum of the critic's errors on the earlier tokens and their number. Both are
// 0 unless the window's first answer is finished.
func earlierErrors(b *batch) (sums, lengths value) {
	v, r, finished := earlierValues(b), b.Get(earlier+"returns"), b.Get("finished")
	games := finished.Rows() / b.Shape.Steps
	game := b.Tape().Ints(v.Rows())
	for i := range game {
		game[i] = i / (len(game) / games)
	}
	counted := b.Get(earlier + "mask").Mul(Rows(finished, 0, b.Shape.Steps, games).Gather(game))
	miss := square(v.Sub(r))
	if c := b.Float("clip_vf"); c > 0 {
		old := b.Get(earlier + "old_values")
		miss = miss.Max(square(old.Add(v.Sub(old).Clip(-c, c)).Sub(r)))
	}
	return miss.Scale(0.5).Mul(counted).Scatter(game, games), counted.Scatter(game, games)
}
