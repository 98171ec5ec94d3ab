package rundir

import (
	"encoding/json"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// Summary is the content of the [SummaryFile]: the final state, step, model digest and evaluation of a run.
type Summary struct {
	Job      string `json:"job"`
	State    string `json:"state"`
	Step     uint64 `json:"step"`
	Steps    uint64 `json:"steps"`
	Timeline uint64 `json:"timeline"`
	Numerics int    `json:"numerics"`
	Digest   string `json:"digest"`
	// Measures holds the model's evaluation, with the main metric first.
	Measures []measure.Value `json:"measures,omitempty"`
	*Classified
	Baseline   *Baseline `json:"baseline,omitempty"`
	Seconds    float64   `json:"seconds"`
	Parameters int       `json:"parameters"`
	Seed       uint64    `json:"seed"`
	// Privacy is the differential privacy guarantee, or nil if the job is not private.
	Privacy *privacy.Report `json:"privacy,omitempty"`
	// Consensus holds the latest distances that the workers of a decentralized job have reported.
	Consensus *watch.Consensus `json:"consensus,omitempty"`
	// Extensible says that the [StateFile] has the final state of a finished study, which can therefore get more rounds.
	Extensible bool `json:"extensible,omitempty"`
}

// Classified holds the test measures in a stored summary that has no list of measures. Nothing writes it.
type Classified struct {
	Accuracy    *float64 `json:"accuracy"`
	TestLoss    *float64 `json:"test_loss"`
	Calibration *float64 `json:"calibration_error"`
}

// AllMeasures returns the model's measures. For a summary from an earlier release, it builds them from the classifier's
// fields.
func (s *Summary) AllMeasures() (all []measure.Value) {
	if len(s.Measures) > 0 || s.Classified == nil {
		return s.Measures
	}
	add := func(m measure.Measure, x *float64) {
		if x != nil {
			all = append(all, m.Of(*x))
		}
	}
	add(measure.Accuracy, s.Accuracy)
	add(measure.TestLoss, s.TestLoss)
	add(measure.Calibration, s.Calibration)
	return all
}

// SaveJSON atomically writes v to path as indented JSON.
func SaveJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		err = checkpoint.WriteFile(path, append(b, '\n'))
	}
	return err
}

// ReadSummary reads the summary in the run folder dir. It returns the zero Summary if the summary or the model file is
// missing.
func ReadSummary(dir string) Summary {
	b, err := os.ReadFile(filepath.Join(dir, SummaryFile))
	if err == nil {
		_, err = os.Stat(filepath.Join(dir, ModelFile))
	}
	if err != nil {
		return Summary{}
	}
	return ParseSummary(b)
}

// ParseSummary decodes the contents of a [SummaryFile]. It returns the zero Summary if they are damaged.
func ParseSummary(b []byte) (s Summary) {
	if json.Unmarshal(b, &s) != nil {
		return Summary{}
	}
	return s
}

// Value returns the model's value of a measure, or 0 if it was not measured.
func (s *Summary) Value(m measure.Measure) float64 {
	x, _ := measure.Find(s.AllMeasures(), m.Name)
	return x
}
