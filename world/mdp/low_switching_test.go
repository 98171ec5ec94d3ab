package mdp

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestWidthBonus(t *testing.T) {
	wantValues(t, "bonus", []float64{widthBonus(3), widthBonus(7), widthBonus(15)}, 1, 0.035355, 0.025)
}

func TestKeptVisitsAreUnbiased(t *testing.T) {
	const runs, visits = 1000, 30
	random, mean := rand.New(rand.NewPCG(1, 1)), 0.0
	for range runs {
		l := NewLowSwitching(1, 1, 1)
		for range visits {
			l.Update([]Turn{{}}, random)
		}
		wantValues(t, "weight", l.kept[0][0], math.Exp2(float64(l.Switches()))-1)
		mean += l.kept[0][0][0] / runs
	}
	if math.Abs(mean-visits) > 2 { // three standard errors
		t.Errorf("the mean weight is %v after %d visits", mean, visits)
	}
}

// Both actions have the bonus 1, so each of the 50 steps adds the difference of their rewards to the log-odds.
func TestNewPolicyStartsUniform(t *testing.T) {
	l, random := NewLowSwitching(1, 2, 1), rand.New(rand.NewPCG(1, 1))
	l.Update([]Turn{{Action: 0, Reward: 0.03}}, random)
	l.Update([]Turn{{Action: 1, Reward: 0.01}}, random)
	wantValues(t, "policy", l.Policy(0, 0), 0.731059, 0.268941)
}
