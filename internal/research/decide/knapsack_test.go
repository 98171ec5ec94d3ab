package decide

import (
	"math"
	"slices"
	"testing"
)

func TestKnapsackThresholds(t *testing.T) {
	narrow, wide := OnlineKnapsack{1, math.E}, OnlineKnapsack{1, 2 * math.E * math.E}
	for name, c := range map[string][2]float64{
		"classic, empty":                {narrow.Classic(0), 1 / math.E},
		"classic, full":                 {narrow.Classic(1), math.E},
		"the least fairness is classic": {narrow.Fair(0.5)(0.75), narrow.Classic(0.75)},
		"fair, before the jump":         {wide.Fair(0.5)(0.499), 1},
		"fair, after the jump":          {wide.Fair(0.5)(0.5), 2},
		"fair, with beta 4":             {wide.Fair(0.5)(0.75), 2 * math.E},
		"randomized":                    {narrow.Randomized(0.5)(0.9), 1},
		"no trust, early":               {narrow.Predicted(2, 0)(0.3), narrow.Classic(0.3)},
		"no trust, late":                {narrow.Predicted(2, 0)(0.9), narrow.Classic(0.9)},
		"half trust, early":             {narrow.Predicted(2, 0.5)(0.25), 1},
		"half trust, reserved":          {narrow.Predicted(2, 0.5)(0.6), 2},
		"half trust, full":              {narrow.Predicted(2, 0.5)(1), math.E},
		"full trust":                    {narrow.Predicted(2, 1)(0), 2},
	} {
		if !(math.Abs(c[0]-c[1]) < 1e-12) {
			t.Errorf("%s: got %v, want %v", name, c[0], c[1])
		}
	}
	// The second item is below the threshold after the jump, and the third does not fit.
	if got := wide.Fair(0.5).Admit([]Item{{0.5, 0.5}, {0.375, 0.25}, {7, 0.75}, {1.5, 0.5}}); !slices.Equal(got, []int{0, 3}) {
		t.Errorf("admitted %v, want 0 and 3", got)
	}
}
