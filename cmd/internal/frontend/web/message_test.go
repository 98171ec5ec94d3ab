package web

import (
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

func TestVerdictWarnsOfANegativeR2(t *testing.T) {
	for r2, level := range map[float64]watch.Level{-0.2: watch.Late, 0: watch.Fine} {
		r := &run{spec: job.Default(), status: watch.Status{State: watch.Finished, Measures: []measure.Value{measure.RMSE.Of(3), measure.R2.Of(r2)}}}
		if v := r.say(); v.Level != level || strings.Contains(v.Text, "R² is negative") != (r2 < 0) {
			t.Errorf("an R² of %v: got %+v", r2, v)
		}
	}
}
