package mdp

import (
	"math"

	"tributary/internal/base/rng"
)

func blank(states, actions int) Process {
	zero := func(int, int, int) float64 { return 0 }
	return Process{Table(states, actions, zero), Table(states, actions, zero)}
}

// Random returns a random Markov decision process in which each action leads to at most three states, with rewards in
// [−1, 1].
func Random(states, actions int, seed uint64) Process {
	p := blank(states, actions)
	for s := range states {
		for a := range actions {
			for i, chance := range []float64{0.625, 0.25, 0.125} {
				k := rng.New(seed, "tables").With(uint64(s)).With(uint64(a)).With(uint64(i))
				next := k.IntN(0, states)
				p.Transition[s][a][next] += chance
				p.Reward[s][a][next] = 2*k.Float64(1) - 1
			}
		}
	}
	return p
}

// Boyan returns Boyan's chain of 13 states, and 4 features per state in which its undiscounted values are linear. Both
// of its actions have the same effect.
func Boyan() (p Process, features [][]float64) {
	const last = 12
	p = blank(last+1, 2)
	for s := range last + 1 {
		for a := range 2 {
			for _, next := range []int{min(s+1, last), min(s+2, last)} {
				p.Transition[s][a][next] += 0.5
				p.Reward[s][a][next] = float64(max(-3, 2*(s-last)))
			}
		}
		features = append(features, each(4, func(i int) float64 { return max(0, 1-math.Abs(float64(s)/4-float64(i))) }))
	}
	return p, features
}

// Baird returns Baird's counterexample, a star of 7 states without rewards, and the 8 features per state on which
// off-policy temporal-difference learning diverges.
func Baird() (p Process, features [][]float64) {
	const centre = 6
	p = blank(centre+1, 2)
	for s := range centre + 1 {
		for next := range centre {
			p.Transition[s][0][next] = 1.0 / centre
		}
		p.Transition[s][1][centre] = 1
		x := make([]float64, centre+2)
		if x[s], x[centre+1] = 2, 1; s == centre {
			x[s], x[centre+1] = 1, 2
		}
		features = append(features, x)
	}
	return p, features
}
