package mdp

import (
	"math"
	"slices"
	"testing"
)

// oneState returns a learner for two steps in a single state, whose inverse covariance is ((14, 8), (8, 26))/9.
func oneState(entropy bool, bonus float64) *Adversarial {
	l := NewAdversarial(Process{Transition: [][][]float64{{{1}, {1}}}}, [][][]float64{{{1, 0}, {-0.6, 0.8}}}, 2, 1)
	l.Entropy, l.Bonus, l.Ridge = entropy, bonus, 0.1
	return l
}

func wantValues(t *testing.T, what string, got []float64, want ...float64) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-6 }) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestAdversarialPolicy(t *testing.T) {
	policy := func(entropy bool, costs ...float64) []float64 {
		return (&Adversarial{Entropy: entropy, Rate: 0.5, costs: [][][]float64{{costs}}}).Policy(0, 0)
	}
	wantValues(t, "two actions", policy(false, 0, 2), 0.618034, 0.381966)
	wantValues(t, "three actions", policy(false, 0, 2, 4), 0.451606, 0.311108, 0.237286)
	wantValues(t, "a large lead", policy(false, 0, -200), 0.009900, 0.990100)
	wantValues(t, "entropy", policy(true, 0, 2), 0.731059, 0.268941)
}

func TestAdversarialEstimates(t *testing.T) {
	for entropy, want := range map[bool][]float64{false: {7.0 / 9, -1.0 / 9}, true: {5.0 / 9, 1.0 / 9}} {
		for action := range 2 {
			l := oneState(entropy, 0)
			l.Update([]Visit{{Action: action, Loss: 0.2}, {Loss: 0.3}})
			wantValues(t, "estimates", l.costs[0][0], want[action], want[1-action])
		}
	}
}

func TestAdversarialBonus(t *testing.T) {
	l := oneState(false, 0.1)
	l.Update(make([]Visit, 2))
	wantValues(t, "last step", l.costs[1][0], -0.311111, -0.311111)
	wantValues(t, "first step", l.costs[0][0], -0.777778, -0.777778)
}

func TestAdversarialOccupancy(t *testing.T) {
	moves := [][]float64{{1, 0}, {0.2, 0.8}}
	steps := NewAdversarial(Process{Transition: [][][]float64{moves, moves}}, nil, 2, 1).occupancy()
	wantValues(t, "second step", slices.Concat(steps[1]...), 0.3, 0.3, 0.2, 0.2)
}
