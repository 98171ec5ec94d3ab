package jobflags

import (
	"fmt"
	"io"
	"os"

	"tributary/job"
	"tributary/worker"
)

// DetectRegression sets data.regression if the label of the job's table is continuous. Other jobs learn that when they
// load their data, but a search names its metrics before. An unreadable table is reported when it is loaded.
func (f *Flags) DetectRegression(s *job.Spec) {
	info, err := os.Stat(s.Data.Path)
	if !s.Data.IsTable() || s.Data.Regression || err != nil || !info.Mode().IsRegular() && !info.IsDir() {
		return // A pipe can be read only once.
	}
	trial := s.Trial()
	trial.Data.Reading.AmountsAreClasses = worker.KeepsClasses(s) // The search's goal may need classes.
	if set, err := worker.Load(trial); err == nil {
		s.Data.Regression = set.Train.Continuous
		f.detectedRegression = set.Train.Continuous
	}
}

// KeepClasses undoes [Flags.DetectRegression], so that a label of whole amounts has classes. It reports whether a
// regression had been detected.
func (f *Flags) KeepClasses(s *job.Spec) bool {
	if f.detectedRegression {
		s.Data.Regression = false
		s.Data.Reading.AmountsAreClasses = true
	}
	return f.detectedRegression
}

// DescribeData prints how the file or the schema of a new record was read.
func DescribeData(w io.Writer, rec *job.Record) {
	if rec.Data == nil || rec.Data.Summary == "" {
		return
	}
	fmt.Fprintln(w, rec.Data.Summary)
	for _, text := range rec.Data.Warnings {
		fmt.Fprintln(w, "warning:", text)
	}
}
