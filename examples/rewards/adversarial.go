package main

import (
	"math/rand/v2"
	"slices"

	"tributary/internal/base/solve"
	"tributary/internal/research/decide"
	"tributary/world/mdp"
)

// The adversarial problem has two steps, states and actions. Action a mostly leads to state a, so the best policy
// accepts the higher loss in its first step.
var (
	leadsTo    = [][]float64{{0.9, 0.1}, {0.1, 0.9}}
	meanLosses = [][][]float64{{{0.1, 0.3}, {0.1, 0.3}}, {{0.9, 0.7}, {0.5, 0.1}}} // by step, state and action
	features   = [][][]float64{{{0.5, 0.5, 0.5, 0.5}, {0.5, -0.5, 0.5, -0.5}}, {{0.5, 0.5, -0.5, -0.5}, {0.5, -0.5, -0.5, 0.5}}}
)

// learnAdversarial returns the regret per episode in each quarter of a run, in which all losses shift every 50 episodes.
func learnAdversarial(entropy bool, episodes int) (regret [4]float64) {
	l := mdp.NewAdversarial(mdp.Process{Transition: [][][]float64{leadsTo, leadsTo}}, features, len(meanLosses), episodes)
	l.Entropy = entropy
	random := rand.New(rand.NewPCG(1, 1))
	best := expectedLoss(func(_, _ int, losses []float64) float64 { return slices.Min(losses) })
	for episode := range episodes {
		own := expectedLoss(func(step, state int, losses []float64) float64 { return solve.Dot(l.Policy(step, state), losses) })
		regret[4*episode/episodes] += (own - best) * 4 / float64(episodes)
		shift, state := 0.1-0.2*float64(episode/50%2), 0
		var path []mdp.Visit
		for step, losses := range meanLosses {
			action := decide.Hedge(l.Policy(step, state)).Choose(random.Float64())
			path = append(path, mdp.Visit{State: state, Action: action, Loss: losses[state][action] + shift})
			state = decide.Hedge(leadsTo[action]).Choose(random.Float64())
		}
		l.Update(path)
	}
	return regret
}

// expectedLoss returns the mean loss of an episode. The function choose gives a state's loss from the losses of its actions.
func expectedLoss(choose func(step, state int, losses []float64) float64) float64 {
	later := make([]float64, len(leadsTo))
	for step, byState := range slices.Backward(meanLosses) {
		var values []float64
		for state, losses := range byState {
			losses = slices.Clone(losses)
			for action := range losses {
				losses[action] += solve.Dot(leadsTo[action], later)
			}
			values = append(values, choose(step, state, losses))
		}
		later = values
	}
	return later[0]
}
