package mdp

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
)

// Contextual learns a policy for each of several contexts, which may come in any order. Episodes have a fixed length
// and begin in state 0, and rewards lie between 0 and 1. Two regression oracles predict the context's rewards and
// transitions, and the policy maximises the predicted return plus a log barrier on its occupancies.
//
// This is our own reading of the abstract of Levy, Cohen, Cassel and Mansour, "Efficient Rate Optimal Regret for
// Adversarial Contextual MDPs Using Online Function Approximation", ICML 2023, and claims none of its bounds. The convex
// program is recalled. Its solver, the oracles for tables and γ are ours.
type Contextual struct {
	// Gamma is the weight γ of the predicted return against the barrier. It must be positive, and a lower one explores more.
	Gamma float64

	seen []experience // by context
}

// NewContextual returns a learner with the setting for the given number of episodes.
func NewContextual(contexts, states, actions, horizon, episodes int) *Contextual {
	reachable := (1 + (horizon-1)*states) * actions
	return &Contextual{
		Gamma: math.Sqrt(float64(episodes * reachable)),
		seen:  each(contexts, func(int) experience { return newExperience(states, actions, horizon) }),
	}
}

// Update gives an episode to the oracles.
func (l *Contextual) Update(context int, episode []Turn) { l.seen[context].add(episode) }

// Policy returns the probabilities of the actions in a context, by step and state. The first step has only state 0.
func (l *Contextual) Policy(context int) [][][]float64 {
	policy := barrierOccupancy(l.predict(context), l.Gamma)
	for _, shares := range slices.Concat(policy...) {
		reached := total(shares)
		for a := range shares {
			shares[a] /= reached
		}
	}
	return policy
}

// prediction holds the mean reward of an action, and the probabilities of its next states.
type prediction struct {
	reward float64
	next   []float64
}

// predict returns the oracles' predictions by step, state and action. Rewards come from ridge regression, and
// transitions from counts that start at ½. Every state can thus be reached, except in the first step.
func (l *Contextual) predict(context int) [][][]prediction {
	seen := l.seen[context]
	states := len(seen[0])
	model := byStep(states, len(seen[0][0]), len(seen), func(step, s, a int) prediction {
		t := seen[step][s][a]
		count := total(t.next) + float64(states)/2
		return prediction{t.rewards / (t.visits + 1), each(states, func(next int) float64 { return (t.next[next] + 0.5) / count })}
	})
	model[0] = model[0][:1]
	return model
}

// barrierOccupancy returns the occupancies q that maximise Σ q·reward + Σ ln(q)/gamma in a model whose states can all be
// reached. It solves the dual problem, whose variables are the values of all states at all steps.
func barrierOccupancy(model [][][]prediction, gamma float64) [][][]float64 {
	var values []float64
	for step, states := range model {
		values = append(values, slices.Repeat([]float64{2 * float64(len(model)-step)}, len(states))...)
	}
	slacks := bellmanSlacks(model, len(values))
	all := slices.Concat(slices.Concat(slacks...)...)
	for range maxSweeps {
		if newtonStep(values, all, gamma) < 1e-7 {
			break
		}
	}
	return each(len(slacks), func(step int) [][]float64 {
		return each(len(slacks[step]), func(s int) []float64 {
			return each(len(slacks[step][s]), func(a int) float64 { return 1 / (gamma * slacks[step][s][a].at(values)) })
		})
	})
}

// slack is the amount by which a state's value exceeds the value of one of its actions. It is linear in all values.
type slack struct {
	weights []float64
	reward  float64
}

func (d slack) at(values []float64) float64 { return solve.Dot(d.weights, values) - d.reward }

// bellmanSlacks returns the slacks by step, state and action, for size values in the order of steps and states.
func bellmanSlacks(model [][][]prediction, size int) (slacks [][][]slack) {
	first := 0
	for _, states := range model {
		slacks = append(slacks, each(len(states), func(s int) []slack {
			return each(len(states[s]), func(a int) slack {
				next := states[s][a].next
				weights := make([]float64, size)
				weights[first+s] = 1
				// After the last step, no weights remain to be filled.
				copy(weights[first+len(states):], each(len(next), func(i int) float64 { return -next[i] }))
				return slack{weights, states[s][a].reward}
			})
		}))
		first += len(states)
	}
	return slacks
}

// newtonStep moves values towards the minimum of gamma·values[0] − Σ ln slack, and returns Newton's decrement. Damping
// by the decrement keeps the slacks positive.
func newtonStep(values []float64, slacks []slack, gamma float64) float64 {
	gradient, hessian := make([]float64, len(values)), solve.NewMatrix(len(values))
	gradient[0] = gamma
	for _, d := range slacks {
		inverse := 1 / d.at(values)
		for i, weight := range d.weights {
			gradient[i] -= weight * inverse
			for j, other := range d.weights {
				hessian[i][j] += weight * other * inverse * inverse
			}
		}
	}
	direction := solve.PseudoInverse(hessian, gradient, 0)
	decrement := math.Sqrt(hessian.Quad(direction))
	for i := range values {
		values[i] -= direction[i] / (1 + decrement)
	}
	return decrement
}
