package main

import (
	"fmt"
	"math/bits"
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/builtin/dataset"
)

// doubling runs experts without knowing the best expert's loss. It guesses 1, and starts again with twice the guess
// whenever a noisy test finds the guess too low.
//
// Asi et al., ICML 2023, arXiv:2302.14154, recalled. The shares of the budget and the times of the tests are ours.
type doubling struct {
	switches int // at most, in each phase
	budget   float64
	noise    noise
}

// phase is the part of a run that has one guess.
type phase struct {
	experts   *experts
	testScale float64
	testNoise []float64 // one number for each test that the budget covers
}

// play returns the expert that is followed in each round, and the phases that ran.
func (d doubling) play(losses [][]float64, k dataset.Random) (followed []int, phases []phase) {
	rounds, best := len(losses), bestLosses(losses)
	maxPhases := max(1, bits.Len(uint(rounds))-1)
	maxTests := d.switches + bits.Len(uint(rounds))
	half := d.budget / float64(maxPhases) / 2
	for guess := 1.0; len(followed) < rounds; guess *= 2 {
		k, start := k.With(uint64(len(phases))), len(followed)
		p := phase{newExperts(rounds, d.switches, guess, half, d.noise, k), float64(maxTests) / half, d.noise(maxTests, k.WithString("test"))}
		phases = append(phases, p)
		// No choice depends on later losses, so a phase can play all the remaining rounds and be cut afterwards.
		chosen, switched := p.experts.play(losses[start:])
		if len(phases) < maxPhases {
			chosen = chosen[:p.length(switched, best[start:])]
		}
		followed = append(followed, chosen...)
	}
	return followed, phases
}

// length returns the number of rounds before a test finds the guess too low. There is a test at every switch. When no
// switch is left, further tests follow 1, 2, 4, … rounds later, which bounds their number.
func (p phase) length(switched []int, best []float64) int {
	tests := slices.Clone(switched)
	if len(switched) == p.experts.switches {
		last := slices.Max(switched)
		for wait := 1; last+wait < len(best); wait *= 2 {
			tests = append(tests, last+wait)
		}
	}
	for i, t := range tests {
		if best[t]+p.testScale*p.testNoise[i] > p.experts.best {
			return t
		}
	}
	return len(best)
}

// bestLosses returns the lowest total loss of any expert before each round.
func bestLosses(losses [][]float64) (best []float64) {
	sums := make([]float64, len(losses[0]))
	for _, round := range losses {
		best = append(best, slices.Min(sums))
		floats.Add(sums, round)
	}
	return best
}

// fadingLeaders returns the losses of 16 experts. Expert 0 loses only the first best rounds. Every other expert i is
// perfect for 20·i rounds, and then always loses.
func fadingLeaders(rounds, best int) [][]float64 {
	losses := make([][]float64, rounds)
	for t := range losses {
		losses[t] = make([]float64, 16)
		if t < best {
			losses[t][0] = 1
		}
		for i := 1; i <= min(15, t/20); i++ {
			losses[t][i] = 1
		}
	}
	return losses
}

// noiseless has so large a budget that the exponential mechanism always draws one of the leaders.
var noiseless = doubling{switches: 8, budget: 1e9, noise: noNoise}

// regrets returns, for each seed, the regret of doubling and the regret of the fixed guess 0 with the same budget.
func (d doubling) regrets(losses [][]float64) (doubled, fixed []float64) {
	doubled = overSeeds(func(k dataset.Random) float64 {
		followed, _ := d.play(losses, k)
		return regret(losses, followed)
	})
	fixed = overSeeds(func(k dataset.Random) float64 {
		followed, _ := newExperts(len(losses), d.switches, 0, d.budget, d.noise, k).play(losses)
		return regret(losses, followed)
	})
	return doubled, fixed
}

func showDoubling() {
	for _, best := range []int{20, 200} {
		losses := fadingLeaders(10000, best)
		doubled, fixed := noiseless.regrets(losses)
		fmt.Printf("best loss %d, no noise: regrets %.0f by doubling, %.0f with the guess 0\n", best, doubled, fixed)
		doubled, fixed = doubling{noiseless.switches, 2, laplaceNoise}.regrets(losses)
		fmt.Printf("best loss %d, ε = 2: regrets %.0f by doubling, %.0f with the guess 0\n", best, doubled, fixed)
	}
}
