package job

import (
	"slices"

	"tributary/measure"
)

// Measures returns the metrics that an evaluation of the job's model reports. The first is the main metric. Custom
// workers may report others.
func (s *Spec) Measures() []measure.Measure {
	if s.HasRegisteredClients() { // There is no test set.
		if s.Data.Regression {
			return []measure.Measure{measure.ClientRMSE, measure.ClientR2, measure.ClientLoss}
		}
		return []measure.Measure{measure.ClientAccuracy, measure.ClientLoss}
	}
	if s.resolved != nil {
		return s.withCurvature(slices.Clone(s.resolved.Measures))
	}
	if s.Search.RunsCommand() {
		return s.commandMeasures()
	}
	if s.HasWorld() {
		if source, err := s.NewSource(); err == nil {
			return source.Spec().Measures
		}
	}
	if s.Data.Regression {
		return s.problemMeasures(measure.RMSE, measure.R2, measure.TestLoss)
	}
	return s.problemMeasures(measure.Accuracy, measure.TestLoss)
}
