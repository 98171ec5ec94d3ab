package main

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/builtin/dataset"
)

// experts follows one expert until its noisy loss passes a noisy threshold (the sparse vector
// technique), and then draws another by the exponential mechanism.
//
// Asi et al., ICML 2023, arXiv:2302.14154, recalled: its constants could not be read again.
type experts struct {
	switches                   int     // at most
	best                       float64 // what the best expert is known to lose at most
	threshold, eta             float64
	thresholdScale, queryScale float64
	// Random numbers: uniform and Laplace ones by switch, Laplace ones by round.
	uniform, thresholdNoise, queryNoise []float64
}

// newExperts gives half of the budget to the draws of experts, and half to the tests that lead to a switch.
func newExperts(rounds, switches int, best, budget float64, noise noise, k dataset.Random) *experts {
	each := budget / float64(2*switches)
	e := &experts{switches: switches, best: best, eta: each, thresholdScale: 2 / each, queryScale: 4 / each,
		uniform: numbers(switches+1, k.Float64), thresholdNoise: noise(switches, k.WithString("threshold")), queryNoise: noise(rounds, k.WithString("query"))}
	e.threshold = best + e.queryScale*(math.Log(float64(rounds))+2) // with less, noise alone uses up the switches
	return e
}

// noise returns n random numbers of the scale 1.
type noise func(n int, k dataset.Random) []float64

func laplaceNoise(n int, k dataset.Random) []float64 {
	return numbers(n, func(i uint64) float64 { return laplace(k.Float64(i)) })
}

func noNoise(n int, _ dataset.Random) []float64 { return make([]float64, n) }

// play returns the expert that is followed in each round, and the rounds that begin with a switch.
func (e *experts) play(losses [][]float64) (followed, switched []int) {
	sums := make([]float64, len(losses[0]))
	x, made := e.draw(sums, 0), 0
	for t, round := range losses {
		if made < e.switches && sums[x]+e.queryScale*e.queryNoise[t] >= e.threshold+e.thresholdScale*e.thresholdNoise[made] {
			made++
			switched = append(switched, t)
			x = e.draw(sums, made)
		}
		followed = append(followed, x)
		floats.Add(sums, round)
	}
	return followed, switched
}

func (e *experts) draw(sums []float64, number int) int {
	w, least := make([]float64, len(sums)), max(slices.Min(sums), e.best)
	for i, sum := range sums {
		w[i] = math.Exp(-e.eta * (max(sum, e.best) - least) / 2)
	}
	floats.CumSum(w, w)
	x, _ := slices.BinarySearch(w, e.uniform[number]*w[len(w)-1])
	return x
}

// regret is how much more was lost than by the best expert.
func regret(losses [][]float64, followed []int) (lost float64) {
	sums := make([]float64, len(losses[0]))
	for t, round := range losses {
		lost += round[followed[t]]
		floats.Add(sums, round)
	}
	return lost - slices.Min(sums)
}
