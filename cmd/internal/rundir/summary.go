package rundir

import (
	"encoding/json"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/measure"
)

// Summary is how a run ended.
type Summary struct {
	Job      string `json:"job"`
	State    string `json:"state"`
	Step     uint64 `json:"step"`
	Steps    uint64 `json:"steps"`
	Timeline uint64 `json:"timeline"`
	Numerics int    `json:"numerics"`
	Digest   string `json:"digest"`
	// Measures say how good the model is; what it is judged by comes first.
	Measures []measure.Value `json:"measures,omitempty"`
	*Classified
	Seconds    float64 `json:"seconds"`
	Parameters int     `json:"parameters"`
	Seed       uint64  `json:"seed"`
}

// Classified are the measures of a classifier under the names that summaries have had for
// them from the beginning. Other models have none.
type Classified struct {
	Accuracy    float64 `json:"accuracy"`
	TestLoss    float64 `json:"test_loss"`
	Calibration float64 `json:"calibration_error"`
}

func ClassifierMeasures(all []measure.Value) *Classified {
	c := &Classified{}
	var ok bool
	if c.Accuracy, ok = measure.Find(all, measure.Accuracy.Name); !ok {
		return nil
	}
	c.TestLoss, _ = measure.Find(all, measure.TestLoss.Name)
	c.Calibration, _ = measure.Find(all, measure.Calibration.Name)
	return c
}

// AllMeasures are the measures, also of a run that an earlier version summed up.
func (s *Summary) AllMeasures() []measure.Value {
	if len(s.Measures) == 0 && s.Classified != nil {
		return []measure.Value{measure.Accuracy.Of(s.Accuracy), measure.TestLoss.Of(s.TestLoss), measure.Calibration.Of(s.Calibration)}
	}
	return s.Measures
}

func SaveJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err == nil {
		err = checkpoint.WriteFile(path, append(b, '\n'))
	}
	return err
}

// ReadSummary reads what the last end of a run left behind. It is empty if there is
// none, or no model beside it.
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

// Classifier returns the classifier's measures, which are zero if the model is not a classifier.
func (s *Summary) Classifier() Classified {
	if s.Classified == nil {
		return Classified{}
	}
	return *s.Classified
}
