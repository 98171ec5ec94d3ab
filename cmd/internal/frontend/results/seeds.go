package results

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/tabwriter"

	"gonum.org/v1/gonum/stat"

	"tributary/cmd/internal/local/rundir"
	"tributary/curves"
	"tributary/measure"
)

// SeedStats collects the measures of runs that differ only in their seed, with mean and standard deviation.
type SeedStats struct {
	Seeds    []uint64 `json:"seeds"`
	Measures []varied `json:"measures"` // the main metric first
	*ClassifiedSeeds
}

// varied holds the values of a metric, one for each seed.
type varied struct {
	measure.Measure
	Values    []float64 `json:"values"`
	Mean      float64   `json:"mean"`
	Deviation float64   `json:"deviation"` // the sample standard deviation
}

// ClassifiedSeeds holds the measures of classifiers across seeds, under the JSON names that the first release used.
type ClassifiedSeeds struct {
	Accuracy []float64 `json:"accuracy"`
	TestLoss []float64 `json:"test_loss"`
	// The Mean fields are means over the seeds, and the Spread fields are sample standard deviations.
	MeanAccuracy   float64 `json:"mean_accuracy"`
	SpreadAccuracy float64 `json:"spread_accuracy"`
	MeanTestLoss   float64 `json:"mean_test_loss"`
	SpreadTestLoss float64 `json:"spread_test_loss"`
}

// Add records the measures of the run with the given seed.
func (s *SeedStats) Add(seed uint64, all []measure.Value) {
	s.Seeds = append(s.Seeds, seed)
	for i, v := range all {
		if len(s.Measures) <= i {
			s.Measures = append(s.Measures, varied{Measure: v.Measure})
		}
		s.Measures[i].Values = append(s.Measures[i].Values, v.Value)
	}
}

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

// Save writes the summary and a plot of the given curves to dir, and prints the mean and standard deviation of each
// measure. The argument axis is the label of the plot's x axis.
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
