package decide

import (
	"math"
	"math/bits"
	"slices"

	"gonum.org/v1/gonum/floats"
)

// QTable is a tabular Q-learning agent. It learns which setting (action) of a running algorithm is best in each state
// S.
//
// Adriaensen et al., "Automated Dynamic Algorithm Configuration", JAIR 2022, arXiv:2205.13881;
// [ToySGD] and [Luby] are benchmarks of automl/DACBench.
type QTable[S comparable] struct {
	Actions                 int
	Rate, Discount, Explore float64
	values                  map[S][]float64
}

// Values returns the estimated return of each action in state. The estimates start at 0.
func (q *QTable[S]) Values(state S) []float64 {
	if q.values == nil {
		q.values = map[S][]float64{}
	}
	if q.values[state] == nil {
		q.values[state] = make([]float64, q.Actions)
	}
	return q.values[state]
}

// Act chooses an action ε-greedily. It returns random if the uniform random number u is below Explore, and otherwise
// the first action with the highest value in state.
func (q *QTable[S]) Act(state S, u float64, random int) int {
	if u < q.Explore {
		return random
	}
	return floats.MaxIdx(q.Values(state))
}

// Learn applies one Q-learning update for the transition from state to next.
func (q *QTable[S]) Learn(state S, action int, reward float64, next S) {
	v := &q.Values(state)[action]
	*v += q.Rate * (reward + q.Discount*slices.Max(q.Values(next)) - *v)
}

// ToySGD is a benchmark that runs gradient descent with momentum on Linear·x + Square·x² from several starting points
// X.
type ToySGD struct {
	Linear, Square        float64
	X, Velocity, Gradient []float64
}

// Step updates X with the gradient of the previous step. The reward is the mean of −log₁₀ of the gap between the
// function's value and its optimum.
func (t *ToySGD) Step(rate, momentum float64) (reward float64) {
	if t.Velocity == nil {
		t.Velocity, t.Gradient = make([]float64, len(t.X)), make([]float64, len(t.X))
	}
	for i := range t.X {
		t.Velocity[i] = momentum*t.Velocity[i] + rate*t.Gradient[i]
		t.X[i] -= t.Velocity[i]
		t.Gradient[i] = t.Linear + 2*t.Square*t.X[i]
		reward -= math.Log10(math.Abs(t.Gradient[i]*t.Gradient[i]/(4*t.Square))) / float64(len(t.X))
	}
	return reward
}

// Luby is a benchmark in which the agent must predict the exponents of the Luby restart sequence 1, 1, 2, 1, 1, 2, 4,
// …, starting from a shifted position.
type Luby struct {
	Start, Drift float64 // initial shift of the position, and extra shift per step
	Last         []int   // the last five actions, which form the state together with Steps
	Steps        int
}

// Step advances the sequence by one step. It returns the reward 0 if action is the correct exponent, and −1 otherwise.
func (l *Luby) Step(action int) (reward float64) {
	l.Steps++
	l.Last = append(l.Last[max(0, len(l.Last)-4):], action)
	place := uint(max(1, math.RoundToEven(float64(l.Steps)*(1+l.Drift)+l.Start)))
	for place&(place+1) != 0 {
		place -= 1<<(bits.Len(place)-1) - 1
	}
	if action != bits.Len(place)-1 {
		return -1
	}
	return 0
}
