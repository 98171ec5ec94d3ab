package measure

import (
	"math"
	"testing"
)

// Each site has equal labels, and so no R² of its own. Together the labels 1, 1, 1 and 5 have a sum of squares of 12.
func TestResidualsOfSitesArePooled(t *testing.T) {
	var answers []Answer
	for _, r := range []Residuals{{N: 3, SquaredErrors: 1, Labels: 3, SquaredLabels: 3}, {N: 1, SquaredErrors: 8, Labels: 5, SquaredLabels: 25}} {
		if r.R2() != 0 {
			t.Errorf("%+v has an R² of %v", r, r.R2())
		}
		answers = append(answers, DecodeAnswer(r.N, 0, EncodeMetrics(r.Metrics())))
	}
	mean, _ := Average(answers)
	if m := mean.Metrics; len(m) != 2 || math.Abs(m["rmse"]-1.5) > 1e-12 || math.Abs(m["r2"]-0.25) > 1e-12 {
		t.Errorf("got %v", m)
	}
}
