package job

import "tributary/measure"

// Measures are what is reported of the job's model beside the loss of each step. The first
// is what the model is judged by. Workers of people's own may report others.
func (s *Spec) Measures() []measure.Measure {
	if s.HasWorld() {
		if source, err := s.NewSource(); err == nil {
			return source.Spec().Measures
		}
	}
	return s.problemMeasures(measure.Accuracy, measure.TestLoss)
}
