package results

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/tabwriter"

	"gonum.org/v1/gonum/stat"

	"tributary/cmd/internal/rundir"
	"tributary/curves"
	"tributary/measure"
)

// SeedStats sums up runs that differ in their seeds.
type SeedStats struct {
	Seeds    []uint64 `json:"seeds"`
	Measures []varied `json:"measures"` // what the models are judged by first
	*ClassifiedSeeds
}

// varied are the values of a measure, one for each seed.
type varied struct {
	measure.Measure
	Values    []float64 `json:"values"`
	Mean      float64   `json:"mean"`
	Deviation float64   `json:"deviation"` // of the sample
}

// ClassifiedSeeds are the measures of classifiers under the names that summaries have had for
// them from the beginning.
type ClassifiedSeeds struct {
	Accuracy []float64 `json:"accuracy"`
	TestLoss []float64 `json:"test_loss"`
	// Means and sample standard deviations.
	MeanAccuracy   float64 `json:"mean_accuracy"`
	SpreadAccuracy float64 `json:"spread_accuracy"`
	MeanTestLoss   float64 `json:"mean_test_loss"`
	SpreadTestLoss float64 `json:"spread_test_loss"`
}

// Add takes what a run measured.
func (s *SeedStats) Add(seed uint64, all []measure.Value) {
	s.Seeds = append(s.Seeds, seed)
	for i, v := range all {
		if len(s.Measures) <= i {
			s.Measures = append(s.Measures, varied{Measure: v.Measure})
		}
		s.Measures[i].Values = append(s.Measures[i].Values, v.Value)
	}
}

// sum fills in what follows from the values.
func (s *SeedStats) sum() {
	of := map[string]varied{}
	for i := range s.Measures {
		m := &s.Measures[i]
		m.Mean, m.Deviation = stat.MeanStdDev(m.Values, nil)
		of[m.Name] = *m
	}
	if a, ok := of[measure.Accuracy.Name]; ok {
		l := of[measure.TestLoss.Name]
		s.ClassifiedSeeds = &ClassifiedSeeds{a.Values, l.Values, a.Mean, a.Deviation, l.Mean, l.Deviation}
	}
}

// Save writes and says what the runs have in common.
func (s *SeedStats) Save(dir, axis string, measured []curves.Measured) error {
	s.sum()
	picture, file := filepath.Join(dir, rundir.CurvesFile), filepath.Join(dir, rundir.SummaryFile)
	if err := errors.Join(curves.Compare(picture, axis, measured), rundir.SaveJSON(file, s)); err != nil {
		return err
	}
	w := tabwriter.NewWriter(os.Stdout, 15, 0, 1, ' ', 0)
	fmt.Fprintf(w, "%d seeds\tmean ± standard deviation\n", len(s.Seeds))
	for _, m := range s.Measures {
		fmt.Fprintf(w, "%s\t%s\n", m.Title, m.Spread(m.Mean, m.Deviation))
	}
	fmt.Fprintf(w, "summary\t%s\ncurves\t%s\n", file, picture)
	return w.Flush()
}
