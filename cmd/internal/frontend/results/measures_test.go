package results

import (
	"encoding/json"
	"slices"
	"testing"

	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
)

// A summary of an earlier version has no list of named metrics, and a new summary still has the old fields.
func TestSummaries(t *testing.T) {
	var old rundir.Summary
	if err := json.Unmarshal([]byte(`{"job":"digits","step":300,"accuracy":0.9777,"test_loss":0.0991,"calibration_error":0.034,"seed":1}`), &old); err != nil {
		t.Fatal(err)
	}
	if got, want := MeasuresClause(old.AllMeasures()), ", with a test accuracy of 97.77 % (loss 0.0991)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	b, err := json.Marshal(rundir.Summary{Job: "digits", Measures: old.AllMeasures(), Classified: rundir.ClassifierMeasures(old.AllMeasures())})
	if err != nil {
		t.Fatal(err)
	}
	var now struct {
		Accuracy, TestLoss float64
		Calibration        float64 `json:"calibration_error"`
		Measures           []measure.Value
	}
	if err := json.Unmarshal(b, &now); err != nil || now.Accuracy != 0.9777 || now.Calibration != 0.034 || !slices.Equal(now.Measures, old.AllMeasures()) {
		t.Errorf("%s: %v", b, err)
	}
	b, err = json.Marshal(rundir.ClassifierMeasures([]measure.Value{measure.Accuracy.Of(0.9), measure.Calibration.Of(0)}))
	if want := `{"accuracy":0.9,"test_loss":null,"calibration_error":0}`; err != nil || string(b) != want {
		t.Errorf("without a test loss: got %s, %v; want %s", b, err, want)
	}
	reward := measure.Measure{Name: "reward", Title: "reward", Better: measure.Higher}.Of(500)
	if rundir.ClassifierMeasures([]measure.Value{reward}) != nil {
		t.Error("a model that classifies nothing has an accuracy")
	}
}

// Runs with different seeds are summarized metric by metric.
func TestSpread(t *testing.T) {
	var s SeedStats
	for i, x := range []float64{0.9, 0.8} {
		s.Add(uint64(i), []measure.Value{measure.Accuracy.Of(x), measure.TestLoss.Of(1 - x)})
	}
	s.sum()
	if m := s.Measures[1]; m.Name != "test_loss" || m.Mean != s.MeanTestLoss || len(m.Values) != 2 || s.SpreadAccuracy != s.Measures[0].Deviation || s.SpreadAccuracy == 0 {
		t.Errorf("%+v %+v", s.Measures, s.ClassifiedSeeds)
	}
}
