package letters

import (
	"math"
	"testing"
)

// The bound is the DPO loss of a model that gives both answers the same probability.
func TestMedianBound(t *testing.T) {
	const beta = 0.1
	r := newRig(t, "dpo", 8, 6, map[string]any{"oracle": "pairs"})
	r.meet(r.models)
	median, surplus := r.medianBound(beta), 0
	for i := 0; i < len(r.survey.answers); i += 2 {
		first, second := r.survey.answers[i], r.survey.answers[i+1]
		if share := r.prefers(first, second); share != 0.5 {
			lead := math.Copysign(1, share-0.5) * (first.sum(r.start.logp) - second.sum(r.start.logp))
			surplus += int(math.Copysign(1, math.Log1p(math.Exp(beta*lead))-median))
		}
	}
	if surplus < -2 || surplus > 2 {
		t.Errorf("%d more pairs lie above the median %v than below it", surplus, median)
	}
}
