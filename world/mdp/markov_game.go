package mdp

import (
	"errors"
	"math"
	"slices"

	"tributary/internal/base/solve"
)

// Game is a game in normal form, in which each player chooses one of its deterministic policies. Joint policies are
// numbered so that the last player's policy changes fastest.
type Game struct {
	// Policies has the number of policies of each player.
	Policies []int
	// Payoffs are indexed by player and joint policy.
	Payoffs [][]float64
}

// gains returns what a player gains by changing to a fixed policy, by that policy and by the joint policy.
func (g Game) gains(player int) [][]float64 {
	stride := 1
	for _, n := range g.Policies[player+1:] {
		stride *= n
	}
	payoffs := g.Payoffs[player]
	return each(g.Policies[player], func(fixed int) []float64 {
		return each(len(payoffs), func(joint int) float64 {
			own := joint / stride % g.Policies[player]
			return payoffs[joint+(fixed-own)*stride] - payoffs[joint]
		})
	})
}

// Gap returns the sum of what the players could gain by leaving a distribution over joint policies for a fixed policy.
func (g Game) Gap(distribution []float64) (gap float64) {
	for player := range g.Policies {
		best := 0.0
		for _, gains := range g.gains(player) {
			best = max(best, solve.Dot(gains, distribution))
		}
		gap += best
	}
	return gap
}

// Equilibrium returns the coarse correlated equilibrium with the greatest sum of payoffs: a distribution over joint
// policies whose gap is 0.
func (g Game) Equilibrium() ([]float64, error) {
	joints := len(g.Payoffs[0])
	welfare := make([]float64, joints)
	constraints := [][]float64{slices.Repeat([]float64{1}, joints), slices.Repeat([]float64{-1}, joints)}
	for player, payoffs := range g.Payoffs {
		constraints = append(constraints, g.gains(player)...)
		for joint, payoff := range payoffs {
			welfare[joint] += payoff
		}
	}
	bounds := make([]float64, len(constraints))
	copy(bounds, []float64{1, -1}) // The probabilities add up to 1.
	distribution, ok := solve.Maximize(welfare, constraints, bounds)
	if !ok {
		return nil, errors.New("mdp: the linear program of the equilibrium has failed: check that all payoffs are finite")
	}
	return distribution, nil
}

// MAMEX learns an equilibrium of a Markov game whose transitions are those of one of finitely many models. In each
// episode, play a joint policy that is drawn from the equilibrium of [MAMEX.Game], and observe its transitions.
//
// This is our own reading of the abstract of Xiong, Liu, Wang and Yang, "Sample-Efficient Multi-Agent RL: An
// Optimization Perspective", ICLR 2024, and claims none of its bounds. The regulariser is recalled. The finite class of
// models, the choice of the equilibrium and η are ours.
type MAMEX struct {
	// Penalty is the weight η of a model's negative log-likelihood. It must be positive, and a lower one explores more.
	Penalty float64

	models []Game
	losses []float64 // the negative log-likelihood of each model
}

// NewMAMEX returns a learner with the setting for the given number of episodes. The payoffs of each game are the
// players' expected returns in one model.
func NewMAMEX(models []Game, episodes int) *MAMEX {
	return &MAMEX{Penalty: 1 / math.Sqrt(float64(episodes)), models: models, losses: make([]float64, len(models))}
}

// Observe learns from a transition, given its probability in each model.
func (l *MAMEX) Observe(probability func(model int) float64) {
	for model := range l.losses {
		l.losses[model] -= math.Log(probability(model))
	}
}

// Game returns the optimistic game. Each payoff is the greatest over the models, after the penalty for unlikely models.
func (l *MAMEX) Game() Game {
	first, least := l.models[0], slices.Min(l.losses)
	payoffs := each(len(first.Payoffs), func(player int) []float64 {
		return each(len(first.Payoffs[player]), func(joint int) float64 {
			return slices.Max(each(len(l.models), func(model int) float64 {
				return l.models[model].Payoffs[player][joint] - l.Penalty*(l.losses[model]-least)
			}))
		})
	})
	return Game{Policies: first.Policies, Payoffs: payoffs}
}
