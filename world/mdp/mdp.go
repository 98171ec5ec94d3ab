// Package mdp solves small Markov decision processes exactly, and compares reward functions.
package mdp

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
)

// Process is a finite Markov decision process. Its transition probabilities and rewards are indexed by state, action
// and next state. Its methods take a policy as a table of probabilities, indexed by state and action.
type Process struct{ Transition, Reward [][][]float64 }

// States returns the number of states.
func (p Process) States() int { return len(p.Transition) }

// Actions returns the number of actions, which is the same in every state.
func (p Process) Actions() int { return len(p.Transition[0]) }

// Move samples the next state for an action, given a uniform random number in [0, 1), and returns it with the reward.
func (p Process) Move(state, action int, uniform float64) (next int, reward float64) {
	for chances := p.Transition[state][action]; next < len(chances)-1; next++ {
		if uniform -= chances[next]; uniform < 0 {
			break
		}
	}
	return next, p.Reward[state][action][next]
}

// Terminal reports whether state s is absorbing: every action stays in s and has the reward 0.
func (p Process) Terminal(s int) bool {
	for a := range p.Actions() {
		if p.Transition[s][a][s] != 1 || p.Reward[s][a][s] != 0 {
			return false
		}
	}
	return true
}

// Table returns a table, indexed by state, action and next state, that is filled with the values of f.
func Table(states, actions int, f func(s, a, next int) float64) [][][]float64 {
	return each(states, func(s int) [][]float64 {
		return each(actions, func(a int) []float64 { return each(states, func(next int) float64 { return f(s, a, next) }) })
	})
}

func each[T any](n int, f func(int) T) []T {
	out := make([]T, n)
	for i := range out {
		out[i] = f(i)
	}
	return out
}

func total(values []float64) (sum float64) {
	for _, x := range values {
		sum += x
	}
	return sum
}

// softmax returns the probabilities for logits whose maximum is 0.
func softmax(logits []float64) []float64 {
	weights := each(len(logits), func(a int) float64 { return math.Exp(logits[a]) })
	sum := total(weights)
	return each(len(weights), func(a int) float64 { return weights[a] / sum })
}

// Q returns the value of each action in state s, given the state values v and the discount gamma.
func (p Process) Q(s int, v []float64, gamma float64) []float64 {
	return each(p.Actions(), func(a int) float64 {
		return solve.Dot(p.Transition[s][a], p.Reward[s][a]) + gamma*solve.Dot(p.Transition[s][a], v)
	})
}

// maxSweeps ends an iteration that does not settle.
const maxSweeps = 20000

// iterate starts from state values of 0 and applies backup to all states, sweeps times or until nothing changes. It
// returns the values.
func (p Process) iterate(sweeps int, backup func(s int, v []float64) float64) []float64 {
	v, before := make([]float64, p.States()), []float64(nil)
	for ; sweeps > 0 && !slices.Equal(v, before); sweeps-- {
		v, before = each(len(v), func(s int) float64 { return backup(s, v) }), v
	}
	return v
}

func (p Process) expected(policy [][]float64, gamma float64, sweeps int) []float64 {
	return p.iterate(sweeps, func(s int, v []float64) float64 { return solve.Dot(policy[s], p.Q(s, v, gamma)) })
}

// Values returns the discounted value of each state under policy.
func (p Process) Values(policy [][]float64, gamma float64) []float64 {
	return p.expected(policy, gamma, maxSweeps)
}

// Returns returns, for each starting state, the expected undiscounted sum of rewards over the given number of steps
// under policy.
func (p Process) Returns(policy [][]float64, moves int) []float64 {
	return p.expected(policy, 1, moves)
}

// Optimal returns the discounted value of each state under the optimal policy.
func (p Process) Optimal(gamma float64) []float64 {
	return p.iterate(maxSweeps, func(s int, v []float64) float64 { return slices.Max(p.Q(s, v, gamma)) })
}

// Average returns the long-run average reward per step of policy, and the differential value of each state, whose mean
// under the stationary distribution is 0. The process must mix under the policy.
func (p Process) Average(policy [][]float64) (reward float64, differential []float64) {
	const long = 500
	v := p.Returns(policy, long)
	reward = solve.Dot(policy[0], p.Q(0, v, 1)) - v[0]
	return reward, each(len(v), func(s int) float64 { return v[s] - long*reward })
}

// RiskAverse returns, for each starting state, the certainty equivalent −ln E[exp(−alpha·return)]/alpha under policy.
// Episodes end in the last state.
func (p Process) RiskAverse(policy [][]float64, alpha float64) []float64 {
	return p.iterate(maxSweeps, func(s int, v []float64) (sum float64) {
		if s == len(v)-1 {
			return 0
		}
		for a, chances := range p.Transition[s] {
			for next, chance := range chances {
				sum += policy[s][a] * chance * math.Exp(-alpha*(p.Reward[s][a][next]+v[next]))
			}
		}
		return -math.Log(sum) / alpha
	})
}
