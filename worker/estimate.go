package worker

import (
	"tributary/internal/research/estimate"
	"tributary/job"
	"tributary/objective"
)

// estimatorOf returns a new gradient estimator for the job, or nil if the job computes exact gradients.
func estimatorOf(s *job.Spec) *estimate.Estimator {
	m := s.Estimator()
	if m == nil {
		return nil
	}
	return &estimate.Estimator{Method: m, Step: estimate.Step{Ranks: 1}}
}

// aim sets the epoch and the random keys with which the estimator estimates the gradients of the next batch.
func (b *batch) aim(at objective.Moment) {
	e := b.estimate
	e.Epoch, e.All = at.Epoch, at.Job.WithString("estimate")
	if e.Own = b.own; e.Own == 0 {
		e.Own = at.Own.WithString("estimate")
	}
	if e.Tensors == nil {
		e.Tensors = b.model.Tensors()
	}
}
