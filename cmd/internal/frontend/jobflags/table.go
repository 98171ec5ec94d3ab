package jobflags

import (
	"os"

	"tributary/dataset"
	"tributary/job"
	"tributary/worker"
)

// chooseReading gives a new job on a table its data.reading, unless the user has named one.
func (f *Flags) chooseReading(s *job.Spec) {
	f.ChoseReading = s.Data.IsTable() && s.Data.Reading == 0
	// The saved job of a sparse model has the newest reading, although the model that it may now name scales by range.
	sparse := !f.Saved && s.Model.Kind == "sparse" && s.Data.Reading == dataset.StandardReading
	if f.ChoseReading || sparse {
		s.Data.Reading = worker.NewJobReading(s)
	}
}

// DetectRegression sets data.regression if the label of the job's table is continuous. Other jobs learn that when they
// load their data, but a search names its metrics before. An unreadable table is reported when it is loaded.
func DetectRegression(s *job.Spec) {
	info, err := os.Stat(s.Data.Path)
	if !s.Data.IsTable() || s.Data.Regression || err != nil || !info.Mode().IsRegular() && !info.IsDir() {
		return // A pipe can be read only once.
	}
	trial := s.Trial()
	new(Flags).chooseReading(trial)
	if set, err := worker.Load(trial); err == nil {
		s.Data.Regression = set.Train.Continuous
	}
}

// DescribeRegression announces the regression of a job and its column. It returns "" for other jobs.
func DescribeRegression(rec *job.Record) string {
	if rec.Data == nil {
		return ""
	}
	schema, err := dataset.DecodeSchema(rec.Data.Schema)
	if err != nil {
		return "" // A job without data has no schema.
	}
	return schema.RegressionLine()
}
