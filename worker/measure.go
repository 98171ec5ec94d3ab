package worker

import (
	"fmt"

	"tributary/measure"
)

// Measure returns what the job reports of its model at params, in the order of
// [job.Spec.Measures].
func (t *Task) Measure(params []float32) ([]measure.Value, error) {
	m, c, err := t.newModel(nil)
	if err != nil {
		return nil, err
	}
	return (&batch{task: t, model: m, criterion: c}).measure(params), nil
}

// Outcome is Measure with what is only asked of a model that is done.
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

// Tried says on what [Task.Measure] tries the model.
func (t *Task) Tried() string {
	if t.World != nil {
		return t.World.Tried
	}
	if t.Spec.Data.Name == "none" {
		return ""
	}
	return fmt.Sprintf("%d examples", t.Test.N)
}

func (b *batch) measure(params []float32) []measure.Value {
	if r := b.rollouts(); r != nil {
		return r.Measure(r.at(params, nil))
	}
	t := b.task
	loss, correct := b.model.Eval(params, t.Test.X, t.Test.Y, t.Test.N)
	return append(t.judge(params, measure.Accuracy.Of(float64(correct)/float64(t.Test.N)), measure.TestLoss.Of(loss)), t.curvature(params)...)
}
