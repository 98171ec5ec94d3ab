package training

import (
	"reflect"
	"slices"

	"tributary/job"
)

// scriptRates returns the base rate of each group as the parent describes it, if a command has given the job other rates
// or another schedule. Otherwise it returns nil. A loop that sets its own rates multiplies them by the job's over these.
func scriptRates(q *OpenRequest, rec *job.Record) ([]float64, error) {
	if rec.Began == nil {
		return nil, nil
	}
	spec, err := ParseJob(q.Job)
	if err != nil {
		return nil, err
	}
	q.Loaded.inherit(spec, rec)
	own, err := baseRates(spec)
	if err != nil {
		return nil, err
	}
	ofJob, err := baseRates(rec.Spec)
	if err != nil || slices.Equal(own, ofJob) && reflect.DeepEqual(spec.Optimizer.Schedule, rec.Spec.Optimizer.Schedule) {
		return nil, err
	}
	return own, nil
}

func baseRates(s *job.Spec) ([]float64, error) {
	lr, err := s.BaseLR()
	if err != nil {
		return nil, err
	}
	return s.Optimizer.Rates(lr)
}
