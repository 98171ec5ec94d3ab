package mdp

import (
	"slices"
	"testing"
)

func TestBarrierOccupancy(t *testing.T) {
	wantValues(t, "one step", barrierOccupancy([][][]prediction{{{{reward: 1}, {reward: 0}}}}, 1)[0][0], 0.618034, 0.381966)
	state := func(first, second float64) []prediction {
		return []prediction{{first, []float64{0.9, 0.1}}, {second, []float64{0.1, 0.9}}}
	}
	q := barrierOccupancy([][][]prediction{{state(0.3, 0.1)}, {state(0.1, 0.3), state(0.5, 0.9)}}, 10)
	wantValues(t, "first step", q[0][0], 0.365500, 0.634500)
	wantValues(t, "second step", slices.Concat(q[1]...), 0.159083, 0.233317, 0.160361, 0.447239)
}

func TestContextualOracles(t *testing.T) {
	l := NewContextual(2, 2, 2, 3, 100)
	l.Update(1, []Turn{{Action: 1, Reward: 1}, {State: 1}, {}})
	played := l.predict(1)[0][0][1]
	wantValues(t, "transitions and reward", append(played.next, played.reward), 0.25, 0.75, 0.5)
	wantValues(t, "the other context's policy", l.Policy(0)[2][1], 0.5, 0.5)
}
