package rl

import (
	"math"
	"slices"

	"tributary/internal/base/rng"
)

// This file has the bandit algorithms of Xu and Klabjan, "Pareto Regret Analyses in Multi-objective Multi-armed Bandit",
// ICML 2023. They are recalled: only the paper's opening could be read. Each plays a single objective, because an arm
// that is best in one objective is undominated. If the setting is known, use UCB for stochastic rewards and Exp3P for
// adversarial ones. Otherwise use Exp3PlusPlus.

// UCB runs the bandit algorithm UCB1 (Auer et al., 2002), and returns the arm pulled in each round. pull returns a
// reward in [0, 1].
func UCB(arms, rounds int, pull func(round, arm int) float64) (pulled []int) {
	sums, counts, bounds := make([]float64, arms), make([]float64, arms), make([]float64, arms)
	for round := range rounds {
		arm := round
		if round >= arms {
			for i, n := range counts {
				bounds[i] = sums[i]/n + math.Sqrt(2*math.Log(float64(round))/n)
			}
			arm = slices.Index(bounds, slices.Max(bounds))
		}
		sums[arm] += pull(round, arm)
		counts[arm]++
		pulled = append(pulled, arm)
	}
	return pulled
}

// Exp3PlusPlus runs the bandit algorithm EXP3++ (Seldin and Slivkins, 2014), which need not know whether the rewards
// are stochastic or adversarial. It returns the arm pulled in each round. pull returns a reward in [0, 1].
func Exp3PlusPlus(arms, rounds int, seed uint64, pull func(round, arm int) float64) (pulled []int) {
	losses, k := make([]float64, arms), rng.New(seed, "exp3++")
	for round := range rounds {
		logp := exp3PlusPlusPolicy(losses, float64(round+1))
		arm := Sample(logp, k.With(uint64(round)))
		losses[arm] += (1 - pull(round, arm)) * math.Exp(-logp[arm])
		pulled = append(pulled, arm)
	}
	return pulled
}

// exp3PlusPlusPolicy returns the arms' log-probabilities in round t, counted from 1, for their importance-weighted sums
// of losses.
func exp3PlusPlusPolicy(losses []float64, t float64) []float64 {
	n, least := float64(len(losses)), slices.Min(losses)
	rate := math.Sqrt(math.Log(n)/(t*n)) / 2
	explore, logp := make([]float64, len(losses)), make([]float64, len(losses))
	explored, sum := 0.0, 0.0
	for i, loss := range losses {
		explore[i] = min(1/(2*n), rate)
		if gap := min(1, (loss-least)/t); gap > 0 {
			explore[i] = min(explore[i], 18*math.Log(t)*math.Log(t)/(t*gap*gap))
		}
		explored += explore[i]
		sum += math.Exp(rate * (least - loss))
	}
	for i, loss := range losses {
		logp[i] = math.Log((1-explored)*math.Exp(rate*(least-loss))/sum + explore[i])
	}
	return logp
}
