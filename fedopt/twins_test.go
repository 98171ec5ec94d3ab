package fedopt_test

import (
	"math"
	"slices"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/aggregate"
	"tributary/layout"
	"tributary/optim"
)

// Twenty rounds of a strategy, put together as jobs are, end where a plain program does.
func TestTwins(t *testing.T) {
	const rounds = 20
	ends := map[string][]float64{}
	for _, c := range []struct {
		strategy string
		plain    func(int) []float64
	}{{"FedAvg", fedAvg}, {"SCAFFOLD", scaffold}, {"FedDyn", fedDyn}, {"FedNova", fedNova}, {"FedBuff", fedBuff}} {
		got, want := train(t, c.strategy, rounds), c.plain(rounds)
		for j := range want {
			if !(math.Abs(got[j]-want[j]) <= 1e-12) {
				t.Errorf("%s: parameter %d is %v, want %v", c.strategy, j, got[j], want[j])
			}
		}
		for other, end := range ends {
			if math.Abs(end[0]-want[0]) < 1e-3 {
				t.Errorf("%s ends where %s does: the test cannot tell them apart", c.strategy, other)
			}
		}
		ends[c.strategy] = want
	}
}

// train runs rounds of a strategy with the clients of the plain programs.
func train(t *testing.T, name string, rounds int) []float64 {
	s, err := fedopt.Find(name)
	if err != nil {
		t.Fatal(err)
	}
	o, err := s.LocalWork.ByRule(s.Rule, s.Hyper)
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{dim}}}, 3)
	if err != nil {
		t.Fatal(err)
	}
	agg, err := aggregate.New[float64](s.Aggregate, clients)
	if err != nil {
		t.Fatal(err)
	}
	rule, err := optim.New[float64](s.Rule, s.Hyper)
	if err == nil {
		rule, err = optim.OfDelta(rule)
	}
	if err != nil {
		t.Fatal(err)
	}
	sums := aggregate.NewRunner(aggregate.InFixedPoint(agg, 10, 0), l, aggregate.RunnerOptions{Shards: 2, Ranks: clients})
	server := optim.NewRunner(rule, l, make([]float64, dim), optim.RunnerOptions{Shards: 3})
	trainer := fedopt.NewTrainer[float64](o, dim)
	extra, more := o.Extra()
	states := map[int][]float64{}
	var versions [][]float64
	for t0 := range rounds {
		versions = append(versions, slices.Clone(server.Params()))
		var cs []aggregate.Contribution[float64]
		for _, i := range drawn(t0) {
			c := aggregate.Contribution[float64]{Meta: aggregate.Meta{Rank: i, Examples: examples[i], Steps: uint64(steps[i])}}
			if name == "FedBuff" {
				c.Staleness = uint64(age(t0, i))
			}
			r := &fedopt.Round[float64]{X: versions[t0-int(c.Staleness)], State: states[i], LR: rate, Steps: steps[i],
				Grad:  func(_ int, w, g []float64) float64 { copy(g, gradient(i, w)); return 0 },
				Delta: make([]float64, dim), Extra: make([]float64, dim), Next: make([]float64, dim)}
			if rule.Spec().Beside != "" {
				r.Beside = server.Point(optim.Beside)
			}
			trainer.Train(r)
			states[i] = r.Next
			if c.G[optim.Delta] = r.Delta; more {
				c.G[extra] = r.Extra
			}
			cs = append(cs, c)
		}
		in, err := sums.Step(cs)
		if err != nil {
			t.Fatal(err)
		}
		in.LR = 1
		server.Step(in)
	}
	return server.Params()
}
