package rl

import (
	"math"
	"testing"
)

func TestMultiTaskProbabilityCountsRawOutliers(t *testing.T) {
	oneOutlier, none := []float64{1, 1, 1, 1, 1, 1, 1, 33}, []float64{1, 2, 1, 2, 1, 2, 1, 2} // their means are 5 and 1.5
	if got, want := MultiTaskProbability(1000, oneOutlier, none), (1.0/8+math.Exp(-1)+math.Exp(-1.5/40))/3; math.Abs(got-want) > 1e-12 {
		t.Errorf("with an outlier among the raw losses: %v, want %v", got, want)
	}
	if got, want := MultiTaskProbability(1000, none, oneOutlier), (math.Exp(-1)+math.Exp(-5.0/40))/3; math.Abs(got-want) > 1e-12 {
		t.Errorf("with an outlier among the normalised losses: %v, want %v", got, want)
	}
}
