package main

import (
	"math/rand/v2"

	"tributary/internal/research/decide"
	"tributary/world/mdp"
)

// The contextual problem has the transitions of the adversarial one, and rewards of 0 or 1 with these means, by step,
// state and action. Its second context swaps the actions.
var meanRewards = [][][]float64{{{0.3, 0.1}}, {{0.1, 0.3}, {0.5, 0.9}}}

// learnContexts returns the regret per episode in each quarter of a run, whose context changes every 50 episodes.
func learnContexts(episodes int, seed uint64) (regret [4]float64) {
	l, random := mdp.NewContextual(2, 2, 2, len(meanRewards), episodes), rand.New(rand.NewPCG(seed, 1))
	best := expectedReward([][][]float64{{{0, 1}}, {{0, 1}, {0, 1}}}, 0, 0, 0)
	for episode := range episodes {
		context := episode / 50 % 2
		policy := l.Policy(context)
		regret[4*episode/episodes] += (best - expectedReward(policy, context, 0, 0)) * 4 / float64(episodes)
		var path []mdp.Turn
		state := 0
		for step, means := range meanRewards {
			turn := mdp.Turn{State: state, Action: decide.Hedge(policy[step][state]).Choose(random.Float64())}
			if random.Float64() < means[state][turn.Action^context] {
				turn.Reward = 1
			}
			path = append(path, turn)
			state = decide.Hedge(leadsTo[turn.Action^context]).Choose(random.Float64())
		}
		l.Update(context, path)
	}
	return regret
}

// expectedReward returns the mean sum of a policy's rewards from a step and a state on.
func expectedReward(policy [][][]float64, context, step, state int) (sum float64) {
	if step == len(meanRewards) {
		return 0
	}
	for action, share := range policy[step][state] {
		sum += share * meanRewards[step][state][action^context]
		for next, chance := range leadsTo[action^context] {
			sum += share * chance * expectedReward(policy, context, step+1, next)
		}
	}
	return sum
}
