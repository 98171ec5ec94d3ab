package main

import (
	"math"
	"testing"

	"tributary/world/mdp"
)

func TestRegretFallsWithFewSwitches(t *testing.T) {
	const episodes, pairs = 4000, states * actions
	for _, v := range learners {
		regret, switches := v.learn(mdp.Random(states, actions, 1), episodes)
		if regret[3] > 0.7*regret[0] || float64(switches) > horizon*pairs*math.Log2(1+float64(episodes)/pairs) {
			t.Errorf("%s: regret by quarters %.3f, %d switches", v.name, regret, switches)
		}
	}
}

// The uniform policy has a regret of 0.29 per episode.
func TestAdversarialRegretFalls(t *testing.T) {
	for _, entropy := range []bool{false, true} {
		if regret := learnAdversarial(entropy, 4000); !(0 < regret[3] && regret[3] < 0.15) {
			t.Errorf("entropy %v: regret by quarters %.3f", entropy, regret)
		}
	}
}
