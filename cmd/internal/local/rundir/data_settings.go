package rundir

import (
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

// The rules for parsing data files have versions, and a stored job keeps the version that it began with. The version is
// Data.Reading in a job's record, and data.reading in the job file of a run's folder.

// withReading returns a copy of s in which a CSV job without a parser version (Data.Reading) has the version that it is read by.
func withReading(s *job.Spec) *job.Spec {
	stored := *s
	if s.Data.Name == "csv" && s.Data.Reading == 0 {
		stored.Data.Reading = worker.ReadingOf(s)
	}
	return &stored
}

// ParseJob parses the job file of a run folder. A file without data.reading, from an earlier release, gets version 1 of
// the data file parser.
func ParseJob(file []byte) (*job.Spec, error) {
	s, err := jobfile.ParseSaved(file)
	if err == nil && s.Data.Name == "csv" && s.Data.Reading == 0 {
		s.Data.Reading = 1
	}
	return s, err
}

// KeepDataSettings returns rec with the parser version of old, the stored job, so that submitting the same job file
// again still describes the same job. Call it only if the user has named no version. The argument old may be nil.
// namesRegression says whether the user has set data.regression. If not, a stored job also keeps its classes.
func KeepDataSettings(rec, old *job.Record, namesRegression bool) (*job.Record, error) {
	if old == nil || rec.Data == nil || old.Spec.Data.Reading == 0 {
		return rec, nil
	}
	s := *rec.Spec
	s.Data.Reading = old.Spec.Data.Reading
	s.Data.Regression = s.Data.Regression && (namesRegression || old.Spec.Data.Regression)
	if s.Data.Reading == rec.Data.Reading && s.Data.Regression == rec.Spec.Data.Regression {
		return rec, nil
	}
	return worker.NewRecord(&s)
}
