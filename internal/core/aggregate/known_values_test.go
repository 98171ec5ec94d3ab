package aggregate

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func isNear(a, b []float64, tolerance float64) bool {
	return slices.EqualFunc(a, b, func(x, y float64) bool { return math.Abs(x-y) <= tolerance })
}

func TestReplayIsProjected(t *testing.T) {
	memory := []float64{0, 1}
	for _, c := range []struct {
		replay  float64
		g, want []float64
	}{
		{0.5, []float64{1, -2}, []float64{0.5, 0}},
		{0.5, []float64{1, -0.5}, []float64{0.5, 0.25}},
		{0, []float64{1, -0.5}, []float64{1, 0}},
	} {
		for _, rule := range []string{"a_gem", "gem"} {
			got, _ := combineAll(t, Config{Rule: rule, Hyper: map[string]any{"replay": c.replay}}, [][]float64{memory, c.g}, nil, nil, 1)
			if !isNear(got, c.want, 1e-3) { // The ridge of gem costs that much.
				t.Errorf("%s with replay %v turns %v into %v, want %v", rule, c.replay, c.g, got, c.want)
			}
		}
	}
}

// With one example in each rank, UPGrad lowers the loss of every example. The mean, (1, 1, 1), raises that of the first.
func TestJacobianDescentByInstance(t *testing.T) {
	got, _ := combineAll(t, Config{Rule: "upgrad"}, [][]float64{{-4, 1, 1}, {6, 1, 1}}, nil, nil, 1)
	if want := []float64{0.292, 1.901, 1.901}; !isNear(got, want, 2e-3) {
		t.Errorf("the aggregate is %v, want %v", got, want)
	}
}

// A rule declares that it reads losses exactly if its result depends on them.
func TestRulesDeclareThatTheyReadLosses(t *testing.T) {
	for _, name := range Names() {
		cfg, ranks := Config{Rule: name}, ranksOf(name)
		rule, err := New[float64](cfg, ranks)
		if err != nil {
			t.Fatal(err)
		}
		declared, depends := false, false
		for rank := range ranks {
			reads := rule.Spec().ReadsLoss(rank)
			declared = declared || reads
			for seed := range uint64(3) {
				rows := randomRows(rand.New(rand.NewPCG(seed, 1)), ranks, 12)
				losses := slices.Repeat([]float64{1}, ranks)
				with, _ := combineAll(t, cfg, rows, losses, nil, 2)
				losses[rank] = 0
				without, _ := combineAll(t, cfg, rows, losses, nil, 2)
				differs := !slices.Equal(with, without)
				depends = depends || differs
				if differs && !reads {
					t.Fatalf("%s reads the loss of rank %d, and does not declare that", name, rank)
				}
			}
		}
		if declared && !depends {
			t.Errorf("%s declares that it reads losses, and its result does not depend on them", name)
		}
	}
}
