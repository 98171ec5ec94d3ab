package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"text/tabwriter"

	"gonum.org/v1/gonum/stat"

	"tributary/cluster/metrics"
	"tributary/curves"
	"tributary/job"
	"tributary/measure"
)

// spread sums up runs that differ in their seeds.
type spread struct {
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

// add takes what a run measured.
func (s *spread) add(seed uint64, all []measure.Value) {
	s.Seeds = append(s.Seeds, seed)
	for i, v := range all {
		if len(s.Measures) <= i {
			s.Measures = append(s.Measures, varied{Measure: v.Measure})
		}
		s.Measures[i].Values = append(s.Measures[i].Values, v.Value)
	}
}

// sum fills in what follows from the values.
func (s *spread) sum() {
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

// repeat runs the job for as many seeds, one after the other, each in a folder of
// its own, and sums them up in one picture. A signal ends the run under way and sums
// up those before it.
func (c *upCmd) repeat(ctx context.Context, spec *job.Spec) error {
	if c.NATS != "" {
		return errors.New("--seeds runs jobs of one name, each with a broker of its own: leave out --nats and TRIBUTARY_NATS")
	}
	if c.Web {
		return errors.New("--web shows a single run: leave it out, and look at all of them with ps web, also while they train")
	}
	dir := ""
	var all spread
	var measured []curves.Measured
	var stopped error
	for i := range c.Seeds {
		s := *spec
		s.Seed += uint64(i)
		u, err := c.prepare(&s)
		if err != nil {
			return err
		}
		if dir == "" { // now that the job is known to be right
			if dir, err = runDir(c.Dir, spec.Name); err != nil {
				return err
			}
		}
		u.show.say("seed %d (%d of %d)", s.Seed, i+1, c.Seeds)
		if stopped = u.begin(ctx, filepath.Join(dir, fmt.Sprintf("seed-%d", s.Seed))); stopped != nil {
			break
		}
		m, err := u.result.curves(filepath.Join(u.dir, metrics.MetricsFile))
		if err != nil {
			return err
		}
		m.Name = fmt.Sprintf("seed %d", s.Seed)
		measured = append(measured, m)
		all.add(s.Seed, u.result.Measures)
	}
	if len(all.Seeds) < 2 {
		return stopped
	}
	return errors.Join(all.save(dir, "updates", measured), stopped)
}

// save writes and says what the runs have in common.
func (s *spread) save(dir, axis string, measured []curves.Measured) error {
	s.sum()
	picture, file := filepath.Join(dir, curvesFile), filepath.Join(dir, summaryFile)
	if err := errors.Join(curves.Compare(picture, axis, measured), saveJSON(file, s)); err != nil {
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
