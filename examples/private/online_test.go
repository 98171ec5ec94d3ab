package main

import (
	"math"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/builtin/dataset"
	"tributary/internal/test/tier"
)

func TestDoublingWithoutNoise(t *testing.T) {
	for _, best := range []int{20, 200} {
		losses := fadingLeaders(10000, best)
		guesses := overSeeds(func(k dataset.Random) float64 {
			_, phases := noiseless.play(losses, k)
			return phases[len(phases)-1].experts.best
		})
		if slices.Max(guesses) > float64(2*best) {
			t.Errorf("the last guesses are %v: want at most twice the best loss of %d", guesses, best)
		}
		if doubled, fixed := noiseless.regrets(losses); slices.Max(doubled) >= slices.Min(fixed) {
			t.Errorf("best loss %d: the regrets are %v by doubling, and %v with the guess 0", best, doubled, fixed)
		}
	}
}

func TestGuessIsTestedAfterTheLastSwitch(t *testing.T) {
	p := phase{experts: &experts{switches: 2, best: 6}, testNoise: make([]float64, 7)}
	best := floats.Span(make([]float64, 20), 0, 19)
	if used, left := p.length([]int{1, 2}, best), p.length([]int{1}, best); used != 10 || left != 20 {
		t.Errorf("the phase has %d rounds without a switch left, and %d with one: want 10 and 20", used, left)
	}
}

// The noise makes every test fail, so that as many phases run as can. Their cost follows from the scales that they use.
func TestPhasesStayWithinTheBudget(t *testing.T) {
	high := func(n int, _ dataset.Random) []float64 { return slices.Repeat([]float64{1000}, n) }
	for _, rounds := range []int{2, 1000, 1024} {
		_, phases := doubling{4, 2, high}.play(fadingLeaders(rounds, 20), dataset.NewRandom(1, "private"))
		spent := 0.0
		for _, p := range phases {
			e := p.experts
			spent += float64(e.switches)*(e.eta+1/e.thresholdScale+2/e.queryScale) + float64(len(p.testNoise))/p.testScale
		}
		if spent > 2+1e-12 || len(phases) != int(math.Log2(float64(rounds))) {
			t.Errorf("%d rounds: %d phases spend %v of a budget of 2", rounds, len(phases), spent)
		}
	}
}

func TestGridCoversTheDisc(t *testing.T) {
	const spacing = 0.15
	points := cover(spacing)
	for i := range 500 {
		sin, cos := math.Sincos(float64(i))
		radius := min(1, float64(i)/300)
		near := func(p [2]float64) bool {
			return math.Hypot(p[0], p[1]) < 1+1e-12 && math.Hypot(p[0]-radius*cos, p[1]-radius*sin) <= spacing
		}
		if !slices.ContainsFunc(points, near) {
			t.Errorf("no point of the grid is near (%.2f, %.2f)", radius*cos, radius*sin)
		}
	}
}

func TestRegretOnTheGridGrowsSlowly(t *testing.T) {
	tier.Long(t)
	if short, long := gridRegrets(2000), gridRegrets(10000); floats.Sum(long) >= 2*floats.Sum(short) {
		t.Errorf("the regrets are %.0f, and %.0f after five times the rounds: want less than twice as much", short, long)
	}
}
