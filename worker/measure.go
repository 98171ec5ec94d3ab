package worker

import (
	"fmt"

	"tributary/measure"
)

// Measure evaluates the model with the given parameters and returns the job's metrics, in the order of
// [job.Spec.Measures].
func (t *Task) Measure(params []float32) ([]measure.Value, error) {
	m, c, err := t.newModel(nil)
	if err != nil {
		return nil, err
	}
	return (&batch{task: t, model: m, lossAdapter: c}).measure(params), nil
}

// Outcome returns the metrics of a finished model: those of [Task.Measure] and, for a classifier, the calibration
// error.
func (t *Task) Outcome(params []float32) ([]measure.Value, error) {
	all, err := t.Measure(params)
	if err != nil || t.World != nil {
		return all, err
	}
	if _, classifies := measure.Find(all, measure.Accuracy.Name); !classifies {
		return all, nil
	}
	error, err := t.Calibration(params)
	return append(all, measure.Calibration.Of(error)), err
}

// Tried describes what [Task.Measure] evaluates the model on, such as "360 examples". It is empty for a job without
// data.
func (t *Task) Tried() string {
	if t.World != nil {
		return t.World.Tried
	}
	if t.Spec.Data.Name == "none" {
		return ""
	}
	if t.Spec.Data.Target != "" { // The test set is the target's only if that has labels.
		return fmt.Sprintf("%d examples of %s", t.Test.N, t.Test.Name)
	}
	return fmt.Sprintf("%d examples", t.Test.N)
}

func (b *batch) measure(params []float32) []measure.Value {
	if r := b.rollouts(); r != nil {
		return r.Measure(r.at(params, nil))
	}
	t := b.task
	loss, correct := b.model.Eval(params, t.Test.X, t.Test.Y, t.Test.N)
	if t.Test.Continuous {
		return append(t.regressionMeasures(loss), t.curvature(params)...)
	}
	all := t.problemMeasures(params, measure.Accuracy.Of(float64(correct)/float64(t.Test.N)), measure.TestLoss.Of(loss))
	if b.lossAdapter != nil {
		all = append(t.metrics(b.lossAdapter.loss, b.model, params), all...)
	}
	return append(all, t.curvature(params)...)
}
