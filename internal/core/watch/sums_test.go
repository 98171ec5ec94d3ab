package watch

import (
	"maps"
	"math"
	"slices"
	"testing"

	"tributary/internal/core/privacy"
	"tributary/measure"
)

func TestRoundOmitsAndNamesMissingNumbers(t *testing.T) {
	answer := func(name string, x float64) measure.Answer {
		return measure.Answer{Examples: 1, Metrics: map[string]float64{"all": 1, name: x}}
	}
	var r Round
	r.SetEvaluation([]measure.Answer{answer("auc", 0.5), answer("auc", math.NaN()), {}})
	if want := []PartialSum{{"evaluate", "auc", 1, 2}}; !slices.Equal(r.PartialSums, want) || r.ClientAccuracy != nil {
		t.Errorf("recorded %v and the accuracy %v, want %v and none", r.PartialSums, r.ClientAccuracy, want)
	}
	if r.SetEvaluation([]measure.Answer{answer("accuracy", 0)}); r.ClientAccuracy == nil {
		t.Error("an accuracy of 0 is absent")
	}
}

func TestRoundNamesPartialSums(t *testing.T) {
	answer := func(name string, list ...float64) measure.Answer {
		return measure.Answer{Examples: 1, Lists: map[string][]float64{"all": {1}, name: list}}
	}
	for why, last := range map[string]measure.Answer{
		"absent":     answer("all", 1),
		"too long":   answer("risk", make([]float64, measure.MaxListBytes)...),
		"not finite": answer("risk", math.NaN()),
	} {
		answers := []measure.Answer{answer("risk", 4), answer("risk"), {}, last}
		var r Round
		r.SetFit(answers)
		r.SetEvaluation(answers)
		want := []PartialSum{{"fit", "risk", 2, 3}, {"evaluate", "risk", 2, 3}}
		if warnings := maps.Collect(r.SumWarnings()); !slices.Equal(r.PartialSums, want) || len(warnings) != 2 {
			t.Errorf("%s: recorded %v with the warnings %q", why, r.PartialSums, warnings)
		}
		if r.SetPrivacy(&privacy.Report{}); r.PartialSums != nil {
			t.Errorf("%s: a private round discloses %v", why, r.PartialSums)
		}
	}
}
