package main

import (
	"math/rand/v2"

	"tributary/internal/research/decide"
	"tributary/world/mdp"
)

// In the corridor, one action walks on, and the other ends the episode with a small reward. The far end pays 1.
const (
	corridorLength = 10
	walk, quit     = 0, 1
	quitReward     = 0.1
)

// learnCorridor returns the policy's mean value, and the number of new policies, in each quarter of a run.
func learnCorridor(bonus float64, episodes int, seed uint64) (value [4]float64, switches [4]int) {
	l, random := mdp.NewLowSwitching(1, 2, corridorLength), rand.New(rand.NewPCG(seed, 1))
	l.Bonus = bonus
	for episode := range episodes {
		quarter, before, arrives := 4*episode/episodes, l.Switches(), 1.0
		for step := range corridorLength {
			arrives *= l.Policy(step, 0)[walk]
		}
		value[quarter] += (arrives + (1-arrives)*quitReward) * 4 / float64(episodes)
		l.Update(playCorridor(l, random), random)
		switches[quarter] += l.Switches() - before
	}
	return value, switches
}

func playCorridor(l *mdp.LowSwitching, random *rand.Rand) (path []mdp.Turn) {
	for step := range corridorLength {
		if decide.Hedge(l.Policy(step, 0)).Choose(random.Float64()) == quit {
			return append(path, mdp.Turn{Action: quit, Reward: quitReward})
		}
		path = append(path, mdp.Turn{Action: walk})
	}
	path[corridorLength-1].Reward = 1
	return path
}
