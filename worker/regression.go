package worker

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/measure"
)

// withLabelOf returns s, or a copy with data.regression if the label of set has turned out to be continuous. The job's
// record then tells servers which metrics it has.
func withLabelOf(s *job.Spec, set *dataset.Set) (*job.Spec, error) {
	if s.Data.Regression == set.Train.Continuous {
		return s, nil
	}
	if s.Data.Regression {
		return nil, fmt.Errorf("data.regression: the schema %s has classes: write it again with tributary data --regression", s.Data.Schema)
	}
	regression := *s
	regression.Data.Regression = true
	return &regression, regression.Validate()
}

// KeepsClasses reports whether a label of whole amounts stays classes in a job. That is so if the job would be refused as
// a regression, or names a schema or a model that is not known to predict a number.
func KeepsClasses(s *job.Spec) bool {
	if s.Data.Regression || !s.Data.IsTable() {
		return false
	}
	if s.Data.Reading.AmountsAreClasses {
		return true
	}
	if s.Data.Schema != "" {
		if schema, err := namedSchema(s); err != nil || !schema.Regression {
			return true
		}
	}
	classifies := func(f modelFile) bool {
		schema := schemaOfModel(f.path)
		return schema == nil || !schema.Regression
	}
	regression := *s
	regression.Data.Regression = true
	return slices.ContainsFunc(modelFiles(s), classifies) || hasNewProblem(&regression, s)
}

// hasNewProblem reports whether changed has an invalid field that is valid in s.
func hasNewProblem(changed, s *job.Spec) bool {
	var before, after job.Problems
	errors.As(s.Validate(), &before)
	errors.As(changed.Validate(), &after)
	return slices.ContainsFunc(after, func(p job.Problem) bool {
		return !slices.ContainsFunc(before, func(known job.Problem) bool { return known.Path == p.Path && known.Text == p.Text })
	})
}

// squaredError converts a regression model's loss to the squared error in the label's own units.
func (t *Task) squaredError(loss float64) float64 {
	return 2 * loss * t.Schema.Label.Scale * t.Schema.Label.Scale
}

// centredLabel returns the distance of an example's label from the schema's mean, in the label's own units.
func (t *Task) centredLabel(d *dataset.Examples, example int) float64 {
	return float64(float64(d.Number(example)) * t.Schema.Label.Scale)
}

// RMSE converts the mean loss of a regression model to the root mean squared error in the label's own units.
func (t *Task) RMSE(loss float64) float64 { return math.Sqrt(t.squaredError(loss)) }

// regressionMeasures returns the metrics of a regression model with the given mean loss on the test set.
func (t *Task) regressionMeasures(loss float64) []measure.Value {
	r := measure.Residuals{SquaredErrors: t.squaredError(loss) * float64(t.Test.N)}
	for i := range t.Test.N {
		r.AddLabel(t.centredLabel(t.Test, i))
	}
	return []measure.Value{measure.RMSE.Of(r.RMSE()), measure.R2.Of(r.R2()), measure.TestLoss.Of(loss)}
}

// limitStep clips the gradient g of a batch's loss, so that a step with the given rate is no longer than Polyak's,
// whose rate is loss/‖g‖². A regression always needs that. Unlike the cross-entropy's, its gradient grows with the error,
// so correlated columns or one outlying row would make SGD diverge at the low rates that suit classifiers.
func limitStep(g []float32, loss, rate float64) {
	squares := 0.0
	for _, x := range g {
		squares += float64(float64(x) * float64(x))
	}
	if promised := rate * squares; promised > loss {
		factor := float32(loss / promised)
		for i := range g {
			g[i] *= factor
		}
	}
}
