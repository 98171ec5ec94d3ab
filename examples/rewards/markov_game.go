package main

import (
	"math/rand/v2"

	"tributary/internal/research/decide"
	"tributary/world/mdp"
)

// hunt is a Markov game of two players. Each takes a small safe reward (action 0), or helps to reach a last state that
// pays both (action 1). It holds the probability of reaching that state for each joint action.
type hunt [4]float64

func (h hunt) game() mdp.Game {
	payoffs := make([][]float64, 2)
	for joint, chance := range h {
		payoffs[0] = append(payoffs[0], chance+0.2*float64(1-joint/2))
		payoffs[1] = append(payoffs[1], 0.5*chance+0.1*float64(1-joint%2))
	}
	return mdp.Game{Policies: []int{2, 2}, Payoffs: payoffs}
}

// learnEquilibrium returns the mean gap from an equilibrium in each quarter of a run. The learner knows only that each
// probability is 0.1, 0.5 or 0.9.
func learnEquilibrium(episodes int, seed uint64) (gap [4]float64, err error) {
	truth, chances := hunt{0.1, 0.5, 0.5, 0.9}, []float64{0.1, 0.5, 0.9}
	var models []hunt
	var games []mdp.Game
	for i := range 81 {
		models = append(models, hunt{chances[i/27], chances[i/9%3], chances[i/3%3], chances[i%3]})
		games = append(games, models[i].game())
	}
	l, random := mdp.NewMAMEX(games, episodes), rand.New(rand.NewPCG(seed, 1))
	for episode := range episodes {
		distribution, err := l.Game().Equilibrium()
		if err != nil {
			return gap, err
		}
		gap[4*episode/episodes] += truth.game().Gap(distribution) * 4 / float64(episodes)
		joint := decide.Hedge(distribution).Choose(random.Float64())
		reached := random.Float64() < truth[joint]
		l.Observe(func(model int) float64 {
			if reached {
				return models[model][joint]
			}
			return 1 - models[model][joint]
		})
	}
	return gap, nil
}
