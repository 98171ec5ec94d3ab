package main

import (
	"math"
	"slices"
	"testing"

	"tributary/internal/research/net"
)

func TestPriorLearnsRoutes(t *testing.T) {
	before, after, err := (&run{ctx: t.Context()}).train("surco", 60, 0.05, priorLoss)
	if err != nil {
		t.Fatal(err)
	}
	// With one step, a search returns the solution at which it starts.
	defer func(steps int) { surco.Steps = steps }(surco.Steps)
	surco.Steps = 1
	const prior, hybrid = 3, 4
	untrained, trained := onTime(before, 1, 30), onTime(after, 1, 30)
	if trained[prior] < -20 || untrained[prior] > -200 || trained[hybrid] != trained[prior] {
		t.Errorf("gains are %.1f after training and %.1f before: want a prior near the shortest mean time, and a hybrid that starts from it", trained, untrained)
	}
}

func TestRewardsOfSymbol(t *testing.T) {
	n := &net.Net{}
	f, _ := problem(n, seeded(1, 1), "sphere", 1)
	student := populate(f, n.Rows([]float64{0, 0, 0, 0}, []float64{1, 1, 1, 1}))
	teacher := populate(f, n.Rows([]float64{0, 0, 0, 0}, []float64{4, 4, 4, 4}))
	student.BestCost, teacher.BestCost = 6, 2
	// The teacher's second individual is 6 away from the student's, in a box whose diagonal is 20.
	for s, want := range map[strategy]float64{exploration: -0.6, guided: -0.3, synergized: -0.5 - 0.3} {
		if got := s.reward(student, teacher, 10); math.Abs(got-want) > 1e-12 {
			t.Errorf("%+v: the reward is %v, want %v", s, got, want)
		}
	}
}

func TestGuidedSymbolApproachesTeacher(t *testing.T) {
	before, after, err := (&run{ctx: t.Context()}).train("symbol", 25, 0.05, guided.loss(symbolStages))
	if err != nil {
		t.Fatal(err)
	}
	meanGap := func(w net.Weights) (mean float64) {
		for i := range 100 {
			n, random := &net.Net{Weights: w}, seeded(0, i)
			f, x := problem(n, random, "abs", individuals)
			teacher := teach(random, f, x, symbolStages)
			student := symbol(n, random, f, x, symbolStages)
			mean += gap(&student[symbolStages-1].after, &teacher[symbolStages-1]) / 100
		}
		return mean
	}
	if trained, untrained := meanGap(after), meanGap(before); trained > 0.8*untrained {
		t.Errorf("the distance from the teacher is %.3f after training and %.3f before", trained, untrained)
	}
}

// The planted generator begins a rule with a sum while most of the budget is left, and with a product afterwards.
func TestSymbolWritesARuleForEachStage(t *testing.T) {
	const budgetLeft, width = 3, 16
	planted := net.Weights{"start.weight": make([]float64, width*9), "start.bias": make([]float64, width), "choose.weight": make([]float64, 32*width)}
	planted["start.weight"][budgetLeft], planted["start.bias"][0] = 100, -60
	planted["choose.weight"][0], planted["choose.weight"][width] = 50, -50
	n, random := &net.Net{Weights: planted}, seeded(1, 1)
	f, x := problem(n, random, "abs", individuals)
	var roots []string
	for i, s := range symbol(n, random, f, x, symbolStages) {
		if want := 1 - float64(1+i*moves)/(1+symbolMoves); math.Abs(s.features[budgetLeft]-want) > 1e-12 {
			t.Errorf("stage %d sees %v of the budget, want %v", i, s.features[budgetLeft], want)
		}
		roots = append(roots, s.rule[0])
	}
	if !slices.Equal(roots, []string{"+", "+", "*", "*"}) {
		t.Errorf("the rules begin with %q", roots)
	}
}

func TestNAPLearnsItsAcquisitionFunction(t *testing.T) {
	before, after, err := (&run{ctx: t.Context()}).train("nap", 3, 0.02, nap.loss)
	if err != nil {
		t.Fatal(err)
	}
	if name := "af_decoder.0.weight"; len(after[name]) == 0 || slices.Equal(before[name], after[name]) {
		t.Errorf("%s is missing or has not changed", name)
	}
}
