package results

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/tabwriter"

	"gonum.org/v1/gonum/stat"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/curves"
	"tributary/measure"
)

// SeedStats collects the measures of runs that differ only in their seed, with mean and standard deviation.
type SeedStats struct {
	Seeds    []uint64 `json:"seeds"`
	Measures []varied `json:"measures"` // the main metric first
}

// varied holds the values of a metric, one for each seed.
type varied struct {
	measure.Measure
	Values    []float64 `json:"values"`
	Mean      float64   `json:"mean"`
	Deviation float64   `json:"deviation"` // the sample standard deviation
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

// Of returns the mean and the standard deviation of a measure in a saved summary, or zeros if it has none.
func (s *SeedStats) Of(m measure.Measure) (mean, deviation float64) {
	for _, v := range s.Measures {
		if v.Name == m.Name {
			return v.Mean, v.Deviation
		}
	}
	return 0, 0
}

func (s *SeedStats) sum() {
	for i := range s.Measures {
		m := &s.Measures[i]
		m.Mean, m.Deviation = stat.MeanStdDev(m.Values, nil)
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
