package rundir

import (
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/worker"
)

// The job file of a run's folder says how the run reads its table. A run with today's rules has data.scaling and no
// data.reading. A run of an earlier release has its version in data.reading, or neither field if that version is 1.

// withScaling returns a copy of s that names its scaling.
func withScaling(s *job.Spec) *job.Spec {
	stored := *s
	stored.Data.Scaling = worker.ScalingOf(s)
	return &stored
}

// ParseJob parses the job file of a run folder.
func ParseJob(file []byte) (*job.Spec, error) {
	s, err := jobfile.ParseSaved(file)
	switch {
	case err != nil:
	case !s.Data.Reading.IsZero():
		s.RestoreReading(s.Data.Reading.Version())
	case s.Data.Scaling == "":
		s.RestoreReading(1)
	}
	return s, err
}
