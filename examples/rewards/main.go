// Command rewards shows the functions that judge rewards and policies, on a small Markov
// decision process: STARC, EPIC, SharpeRatio@k and Pareto regret. It also runs an actor-critic with rare switches there,
// and learners for adversarial losses, a Markov game, a long corridor and changing contexts.
package main

import (
	"fmt"
	"log"
	"slices"

	"tributary/objective/rl"
	"tributary/world/mdp"
)

const states, actions, gamma = 6, 3, 0.9

func main() {
	p := mdp.Random(states, actions, 1)
	other := mdp.Process{Transition: p.Transition, Reward: mdp.Table(states, actions, func(s, a, next int) float64 { return p.Reward[s][a][next] + 0.3*float64(a-1) })}
	shaped, uniform := p.Shaped([]float64{5, -3, 0, 8, 1, 2}, gamma), slices.Repeat([][]float64{{1.0 / 3, 1.0 / 3, 1.0 / 3}}, states)
	distance := func(q mdp.Process) float64 {
		return mdp.Distance(p.Advantages(uniform, gamma), q.Advantages(uniform, gamma), 2)
	}
	fmt.Printf("STARC distance of a shaped reward %.3f, of a biased one %.3f\n", distance(shaped), distance(other))
	epic := func(q mdp.Process) float64 { return mdp.Distance(p.EPIC(gamma), q.EPIC(gamma), 2) / 2 }
	fmt.Printf("EPIC distance of a shaped reward %.3f, of a biased one %.3f\n", epic(shaped), epic(other))

	// Nine policies, valued under the true reward and under the biased one.
	var truth, estimates []float64
	var arms [][]float64
	for i := range 9 {
		policy := make([][]float64, states)
		for s := range policy {
			policy[s] = make([]float64, actions)
			policy[s][(i+s*(i/actions))%actions] = 1
		}
		truth, estimates = append(truth, p.Values(policy, gamma)[0]), append(estimates, other.Values(policy, gamma)[0])
		arms = append(arms, []float64{truth[i], estimates[i]})
	}
	behaviour := p.Values(uniform, gamma)[0]
	fmt.Printf("SharpeRatio@3 of exact estimates %.3f, of biased ones %.3f\n", rl.SharpeAtK(truth, truth, behaviour, 3), rl.SharpeAtK(estimates, truth, behaviour, 3))
	const rounds = 9000
	low, high := slices.Min(truth), slices.Max(truth)
	pull := func(_, arm int) float64 { return (truth[arm] - low) / (high - low) }
	perRound := func(pulled []int) float64 { return rl.ParetoRegret(arms, pulled) / float64(len(pulled)) }
	fmt.Printf("Pareto regret per round of trying each policy in turn %.3f, of EXP3.P %.3f, of UCB %.3f, of EXP3++ %.3f\n",
		perRound([]int{0, 1, 2, 3, 4, 5, 6, 7, 8}), perRound(rl.Exp3P(len(arms), rounds, 1, pull)),
		perRound(rl.UCB(len(arms), rounds, pull)), perRound(rl.Exp3PlusPlus(len(arms), rounds, 1, pull)))

	const episodes = 20000
	for _, v := range learners {
		regret, switches := v.learn(p, episodes)
		fmt.Printf("Actor-critic, %s: regret per episode in each quarter of %d episodes %.3f, %d switches\n", v.name, episodes, regret, switches)
	}
	const adversarialEpisodes = 4000
	for _, regulariser := range []string{"log barrier", "entropy"} {
		regret := learnAdversarial(regulariser == "entropy", adversarialEpisodes)
		fmt.Printf("Adversarial losses, %s: regret per episode in the first quarter of %d episodes %.3f, in the last %.3f\n",
			regulariser, adversarialEpisodes, regret[0], regret[3])
	}
	gap, err := learnEquilibrium(400, 1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("Markov game: gap from an equilibrium in the first quarter of 400 episodes %.3f, in the last %.3f\n", gap[0], gap[3])
	for _, bonus := range []float64{1, 0} {
		value, switches := learnCorridor(bonus, 4000, 1)
		fmt.Printf("Low switching, bonus %g: value in the first quarter of 4000 episodes %.3f, in the last %.3f; switches in each quarter %d\n",
			bonus, value[0], value[3], switches)
	}
	regret := learnContexts(1000, 1)
	fmt.Printf("Changing contexts: regret per episode in the first quarter of 1000 episodes %.3f, in the last %.3f\n", regret[0], regret[3])
}
