package prefer

import (
	"math"
	"testing"
)

func TestOffsetsMatchTheRatings(t *testing.T) {
	a := Arena{Scores: [][]float64{{0, 0.4, 1, 1.3}, {2, 2.2, 2.9, 3.5}}, Elo: []float64{100, 0}, Temperature: 0.1}
	if loss, _ := a.Loss(a.Offsets()); !(loss < 1e-8) {
		t.Errorf("the win rates miss by %v", loss)
	}
}

func TestScoresOfADivergedModelMakeNoPair(t *testing.T) {
	if p, valid := Extremes([]float64{1, math.NaN()}, 0); valid || p.Chosen < 0 || p.Rejected < 0 {
		t.Errorf("got %v, valid: %v", p, valid)
	}
}
