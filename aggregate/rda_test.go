package aggregate

import (
	"math"
	"testing"
)

func TestRDA(t *testing.T) {
	rule, err := New[float64](Config{Rule: "rda"}, 2)
	if err != nil {
		t.Fatal(err)
	}
	// (7, 0) and (0, 14) with weights 3 and 4: the direction is (0.6, 0.8) and the norm 11.
	var k Step
	k.Begin(rule.Spec(), 0, 1, []Meta{{Examples: 3}, {Rank: 1, Examples: 4}}, nil)
	k.Sums = [][]float64{{49, 0, 196}}
	if err := Solve(rule, &k); err != nil || math.Hypot(7*k.Weights[0]-6.6, 14*k.Weights[1]-8.8) > 1e-12 {
		t.Errorf("weights %v, %v: want the result (6.6, 8.8)", k.Weights, err)
	}
}
