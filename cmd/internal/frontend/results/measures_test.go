package results

import (
	"encoding/json"
	"math"
	"testing"

	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
)

// A summary of an earlier version has no list of named metrics.
func TestSummaries(t *testing.T) {
	var old rundir.Summary
	if err := json.Unmarshal([]byte(`{"job":"digits","step":300,"accuracy":0.9777,"test_loss":0.0991,"calibration_error":0.034,"seed":1}`), &old); err != nil {
		t.Fatal(err)
	}
	if got, want := MeasuresClause(old.AllMeasures()), ", with a test accuracy of 97.77 % (loss 0.0991)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Runs with different seeds are summarized metric by metric.
func TestSpread(t *testing.T) {
	var s SeedStats
	for i, x := range []float64{0.9, 0.8} {
		s.Add(uint64(i), []measure.Value{measure.Accuracy.Of(x), measure.TestLoss.Of(1 - x)})
	}
	s.sum()
	if mean, deviation := s.Of(measure.TestLoss); math.Abs(mean-0.15) > 1e-12 || math.Abs(deviation-math.Sqrt(0.005)) > 1e-12 {
		t.Errorf("%+v", s.Measures)
	}
}
