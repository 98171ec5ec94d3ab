package mdp

import (
	"math"
	"testing"
)

func TestActorFollowsItsCritic(t *testing.T) {
	l := NewActorCritic(1, 2, 2)
	l.Rate, l.Bonus = 0.5, 0.2
	for range 3 {
		l.Observe(0, 0, 1, 0.2, 0)
		l.Observe(1, 0, 0, 1, 0)
	}
	// The last step has the values 3/4 + 0.1 and 0.2. The first has 0.2 and 3·(0.2 + 0.85)/4 + 0.1.
	for k := 1.0; k <= 3; k++ {
		l.EndEpisode()
		for step, lead := range []float64{0.2 - 0.8875, 0.85 - 0.2} {
			if got, want := l.Policy(step, 0)[0], 1/(1+math.Exp(-k*0.5*lead)); math.Abs(got-want) > 1e-12 {
				t.Errorf("step %d after %v episodes: the first action has the probability %v, want %v", step, k, got, want)
			}
		}
	}
	for visits := 4; visits <= 8; visits++ { // 1 + n doubles at the seventh visit, give or take a rounding.
		l.Observe(1, 0, 0, 1, 0)
		l.EndEpisode()
		if visits != 7 && (l.Switches() == 2) != (visits == 8) {
			t.Errorf("%d switches after %d visits", l.Switches(), visits)
		}
	}
	if l.episodes > 2 {
		t.Errorf("the actor has kept %d updates after a switch", l.episodes)
	}
}

func TestCriticSwitchesByItsError(t *testing.T) {
	l := NewActorCritic(1, 1, 1)
	l.Tolerance = 2.5
	l.EndEpisode() // The critic is 0, so each reward of 1 adds 1 to the excess.
	for _, want := range []int{1, 1, 2, 2} {
		l.Observe(0, 0, 0, 1, 0)
		l.EndEpisode()
		if l.Switches() != want {
			t.Fatalf("%d switches, want %d", l.Switches(), want)
		}
	}
}
