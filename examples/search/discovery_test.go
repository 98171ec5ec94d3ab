package main

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/net"
	"tributary/internal/test/tier"
	"tributary/tape"
)

func learnedObjectives(t *testing.T) []learnedObjective {
	gradient, err := newLPG()
	if err != nil {
		t.Fatal(err)
	}
	return []learnedObjective{gradient, lpo{}}
}

func randomWeights(o learnedObjective, seed int, bound float64) []float64 {
	return uniform(seeded(seed, 0), 1, o.weights(&net.Net{}).Cols(), -bound, bound)[0]
}

func TestReturnsOfACorridor(t *testing.T) {
	c := corridor{forward: []int{1, 0, 1}, small: 0.2}
	for want, policy := range map[float64][]float64{1: {0, 1, 1, 0, 0, 1}, 0.6: {0.5, 0.5, 1, 0, 0, 1}, 0: {0, 1, 0, 1, 0, 1}} {
		if got := c.expectedReturn(policy); math.Abs(got-want) > 1e-12 {
			t.Errorf("the policy %v returns %v, want %v", policy, got, want)
		}
	}
}

func TestPenaltyIsFlatAtTheOldPolicy(t *testing.T) {
	elsewhere := 0.0
	for seed := range 50 {
		var tp tape.Tape
		weights, progress := randomWeights(lpo{}, seed, float64(seed)), float64(seed)/50
		logRatio, advantages := tp.Full(3, 1, 0), tp.Column([]float64{-2, 0, 3})
		penalty := lpo{}.penalty(weights, logRatio, advantages, progress).Sum()
		if slope := tape.Grad(nil, penalty, logRatio)[0].Data(); penalty.Float() != 0 || floats.Norm(slope, 1) != 0 {
			t.Errorf("weights %d: the penalty is %v, and its slopes are %v", seed, penalty.Float(), slope)
		}
		elsewhere += lpo{}.penalty(weights, logRatio.Plus(0.1), advantages, progress).Sum().Float()
	}
	if elsewhere <= 0 {
		t.Error("other ratios have no penalty either")
	}
}

func TestOnlyTheTimeInputsRevealTheLifetime(t *testing.T) {
	for _, o := range learnedObjectives(t) {
		for _, timed := range []bool{false, true} {
			e, weights := evolution{objective: o, timed: timed}, randomWeights(o, 1, 0.5)
			_, short := e.live(weights, 1, 5)
			_, long := e.live(weights, 1, 40)
			if differ := !reflect.DeepEqual(short, long[:len(short)]); differ != timed {
				t.Errorf("%T, timed %v: the first five updates lead to %v and %v", o, timed, short[5], long[5])
			}
		}
	}
}

// The last weight is a bias of the target for y, so it reaches the policy only if the agent trains y.
func TestAgentOfLPGTrainsItsVector(t *testing.T) {
	e := evolution{objective: learnedObjectives(t)[0]}
	weights := randomWeights(e.objective, 1, 0.2)
	floats.AddConst(0.2, weights) // Positive weights keep every ReLU active.
	_, before := e.live(weights, 1, 5)
	weights[len(weights)-1]++
	if _, after := e.live(weights, 1, 5); slices.Equal(before[5], after[5]) {
		t.Error("the target for y has no effect on the policy")
	}
}

func TestEvolvedObjectivesBeatTheirInitialWeights(t *testing.T) {
	tier.Long(t)
	for _, o := range learnedObjectives(t) {
		returns, err := evolution{objective: o, timed: true}.experiment(&run{ctx: t.Context(), seed: 1})
		if err != nil || returns[1] <= returns[0] {
			t.Errorf("%T: the returns are %.1f (%v): want the second above the first", o, returns, err)
		}
	}
}
