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

// Early bad luck can rule out the true model for good, as it does with 8 of these seeds.
func TestEquilibriumIsMostlyFound(t *testing.T) {
	found := 0
	for seed := range uint64(100) {
		gap, err := learnEquilibrium(400, seed)
		if err != nil {
			t.Fatal(err)
		}
		if gap[3] <= 0.01 {
			found++
		}
	}
	if found < 85 {
		t.Errorf("only %d of 100 runs end at an equilibrium", found)
	}
}

func TestCorridorNeedsTheBonus(t *testing.T) {
	for seed := range uint64(3) {
		if value, switches := learnCorridor(1, 4000, seed); !(value[3] > 0.99) || switches[3] > 10 {
			t.Errorf("seed %d: value by quarters %.3f, switches %d", seed, value, switches)
		}
		if value, _ := learnCorridor(0, 4000, seed); !(value[3] < 0.11) {
			t.Errorf("seed %d without the bonus: value by quarters %.3f", seed, value)
		}
	}
}

// The uniform policy has a regret of 0.29 per episode.
func TestContextualRegretIsLow(t *testing.T) {
	for seed := range uint64(3) {
		if regret := learnContexts(1000, seed); !(0 < regret[3] && regret[3] < 0.06) {
			t.Errorf("seed %d: regret by quarters %.3f", seed, regret)
		}
	}
}
