package privacy

import (
	"errors"
	"math"
	"slices"
	"testing"

	"tributary/internal/core/aggregate"
	"tributary/layout"
)

// sigmas is the two-sided limit of every statistical check here, in standard errors. A correct generator exceeds it with
// a probability of 6·10⁻⁷. The keys are fixed, so the tests are repeatable.
const sigmas = 5

func newRunner(t *testing.T, rule aggregate.Rule[float64], n, shards int, key Key) *aggregate.Runner[float64] {
	t.Helper()
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{n}}}, min(1000, (n+1)/2))
	if err != nil {
		t.Fatal(err)
	}
	r := aggregate.NewRunner(rule, l, aggregate.RunnerOptions{Shards: shards, Ranks: 100})
	r.SetSecret(key)
	return r
}

func meanProduct(x, y []float64) (sum float64) {
	for i := range x {
		sum += x[i] * y[i]
	}
	return sum / float64(len(x))
}

// TestNoise checks the distribution of an empty round, and that its noise is uncorrelated between elements, blocks,
// rounds, shards and timelines. It detects a standard deviation that is wrong by 1 %.
func TestNoise(t *testing.T) {
	const n = 200_000
	rule := NewMean[float64](&Plan{Settings: Settings{Clip: 3, Noise: 2, Expected: 6}}) // The standard deviation is 1.
	key := SimulationKey(7)
	runner := newRunner(t, rule, n, 4, key.ForTimeline(1))
	x, next := step(t, runner), step(t, runner)
	check := func(what string, got, want, variance float64, n int) {
		if limit := sigmas * math.Sqrt(variance/float64(n)); !(math.Abs(got-want) <= limit) {
			t.Errorf("%s is %v, want %v ± %.2g", what, got, want, limit)
		}
	}
	check("the mean", meanProduct(x, slices.Repeat([]float64{1}, n)), 0, 1, n)
	check("the variance", meanProduct(x, x), 1, 2, n)
	for _, z := range []float64{0.5, 1, 2, 3, 4} {
		tail, p := slices.DeleteFunc(slices.Clone(x), func(v float64) bool { return math.Abs(v) <= z }), math.Erfc(z/math.Sqrt2)
		check("the share in a tail", float64(len(tail))/n, p, p*(1-p), n)
	}
	for what, y := range map[string][]float64{
		"the next element": x[1:], "the next block": x[noiseBlock:], "the next chunk": x[1000:], "the next shard": x[n/4:], "the next round": next,
		"another timeline": step(t, newRunner(t, rule, n, 4, key.ForTimeline(2))),
		"another process":  step(t, newRunner(t, rule, n, 4, SimulationKey(8).ForTimeline(1))),
	} {
		check("the correlation with "+what, meanProduct(y, x), 0, 1, len(y))
	}
	if !slices.Equal(x, step(t, newRunner(t, rule, n, 7, key.ForTimeline(1)))) {
		t.Error("the noise depends on the number of shards")
	}
}

// TestSensitivity checks that one more client moves the result by at most clip/expected, whatever it sends.
func TestSensitivity(t *testing.T) {
	const n, clip, expected = 5000, 0.5, 4
	for _, noise := range []float64{MinNoise, 1, MaxNoise} {
		rule := NewMean[float64](&Plan{Settings: Settings{Clip: clip, Noise: noise, Expected: expected}})
		other := slices.Repeat([]float64{0.001}, n)
		without := step(t, newRunner(t, rule, n, 2, SimulationKey(1)), other)
		for _, size := range []float64{1e-3, clip / math.Sqrt(n), 1, math.MaxFloat32} {
			with := step(t, newRunner(t, rule, n, 2, SimulationKey(1)), other, slices.Repeat([]float64{size}, n))
			for i := range with {
				with[i] -= without[i]
			}
			got, want := expected*math.Sqrt(n*meanProduct(with, with)), min(clip, size*math.Sqrt(n))
			if got > clip || math.Abs(got-want) > 1e-3*want {
				t.Errorf("noise %v, elements of %v: the sum moves by %v, want %v and at most %v", noise, size, got, want, clip)
			}
		}
	}
}

// TestCountSensitivity checks the two facts on which the cost of adaptive clipping rests: a client moves the count by ½,
// and the two noises together are worth the plan's multiplier.
func TestCountSensitivity(t *testing.T) {
	for _, expected := range []int{2, 1000} {
		rule := NewMean[float64](&Plan{Settings: Settings{Noise: 1.5, Expected: expected}}).(*mean[float64])
		if cost := math.Hypot(1/rule.sumNoise, 0.5/rule.countNoise); math.Abs(cost-1/1.5) > 1e-12 {
			t.Errorf("%d expected: the sum and the count have a joint multiplier of %v", expected, 1/cost)
		}
		count := func(updates ...[]float64) float64 {
			r := newRunner(t, rule, 2, 1, SimulationKey(1))
			step(t, r, updates...)
			return -r.State()[0] / clipRate * float64(expected)
		}
		none, short, long := count(), count([]float64{0, 0.01}), count([]float64{0, 5})
		if none == 0 || math.Abs(short-none-0.5) > 1e-9 || math.Abs(long-none+0.5) > 1e-9 {
			t.Errorf("%d expected: counts %v without a client, %v with a short update, %v with a long one", expected, none, short, long)
		}
	}
}

func TestNoSecret(t *testing.T) {
	rule := NewMean[float64](&Plan{Settings: Settings{Clip: 1, Noise: 1, Expected: 1}})
	if _, err := newRunner(t, rule, 2, 1, Key{}.ForTimeline(3)).Step(nil); !errors.Is(err, aggregate.ErrNoSecret) {
		t.Errorf("a step without a key: %v", err)
	}
	if a, b := NewKey(), NewKey(); a == b {
		t.Error("two new keys are equal")
	}
}
