package decide

import (
	"math"
	"math/bits"
	"slices"

	"gonum.org/v1/gonum/floats"
)

// QTable learns which setting of a running algorithm suits each state S, by tabular Q-learning.
//
// Adriaensen et al., "Automated Dynamic Algorithm Configuration", JAIR 2022, arXiv:2205.13881;
// [ToySGD] and [Luby] are benchmarks of automl/DACBench.
type QTable[S comparable] struct {
	Actions                 int
	Rate, Discount, Explore float64
	values                  map[S][]float64
}

// Values are the expected returns of the actions in a state; 0 at first.
func (q *QTable[S]) Values(state S) []float64 {
	if q.values == nil {
		q.values = map[S][]float64{}
	}
	if q.values[state] == nil {
		q.values[state] = make([]float64, q.Actions)
	}
	return q.values[state]
}

// Act returns the random action if the uniform number u is below Explore, else the first best one.
func (q *QTable[S]) Act(state S, u float64, random int) int {
	if u < q.Explore {
		return random
	}
	return floats.MaxIdx(q.Values(state))
}

// Learn takes a transition.
func (q *QTable[S]) Learn(state S, action int, reward float64, next S) {
	v := &q.Values(state)[action]
	*v += q.Rate * (reward + q.Discount*slices.Max(q.Values(next)) - *v)
}

// ToySGD is gradient descent with momentum on Linear·x + Square·x² from several starts X.
type ToySGD struct {
	Linear, Square        float64
	X, Velocity, Gradient []float64
}

// Step moves along the gradient of the step before, and rewards the digits of accuracy.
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

// Luby asks for the exponents of the restart sequence 1, 1, 2, 1, 1, 2, 4, … from a shifted place.
type Luby struct {
	Start, Drift float64 // the shift, and what each step adds to it
	Last         []int   // the latest five actions: with Steps, the state
	Steps        int
}

// Step rewards the right action with 0 and others with −1.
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
