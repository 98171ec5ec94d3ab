package main

import (
	"math"
	"math/rand/v2"

	"tributary/internal/research/decide"
	"tributary/world/mdp"
)

const horizon = 4

// learner describes a variant of [mdp.ActorCritic].
type learner struct {
	name             string
	bonus, tolerance float64
	offline          int // episodes of the uniform policy that it gets first
}

var learners = []learner{
	{name: "optimistic", bonus: 0.5},
	{name: "optimistic, with offline data", bonus: 0.5, offline: 2000},
	{name: "offline data and no optimism", tolerance: 5 * horizon * horizon, offline: 2000},
}

// learn plays episodes in p, whose rewards it maps from [−1, 1] to [0, 1]. It returns the regret per episode in each
// quarter of the run, and the number of times that the critic was fitted.
func (v learner) learn(p mdp.Process, episodes int) (regret [4]float64, switches int) {
	scaled := mdp.Process{Transition: p.Transition, Reward: mdp.Table(states, actions, func(s, a, next int) float64 { return (p.Reward[s][a][next] + 1) / 2 })}
	l, random := mdp.NewActorCritic(states, actions, horizon), rand.New(rand.NewPCG(1, 1))
	l.Rate = math.Sqrt(states * actions * math.Log(float64(episodes)) * math.Log(actions) / float64(horizon*episodes))
	l.Bonus, l.Tolerance = v.bonus, v.tolerance
	play := func() {
		for step, state := 0, 0; step < horizon; step++ {
			action := decide.Hedge(l.Policy(step, state)).Choose(random.Float64())
			next, reward := scaled.Move(state, action, random.Float64())
			l.Observe(step, state, action, reward, next)
			state = next
		}
	}
	for range v.offline {
		play()
	}
	for episode := range episodes {
		regret[4*episode/episodes] += l.Regret(scaled, 0) * 4 / float64(episodes)
		play()
		l.EndEpisode()
	}
	return regret, l.Switches()
}
