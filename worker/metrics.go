package worker

import (
	"fmt"

	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/measure"
	"tributary/objective"
)

// MetricsOf returns the metrics of the objective c ([objective.Def.Metrics]) for the model with the given parameters. The
// objective need not be the job's, so a baseline can be evaluated by the metric of the loss that it is compared with.
func (t *Task) MetricsOf(c objective.Config, params []float32) ([]measure.Value, error) {
	l, err := objective.New(c)
	if err != nil {
		return nil, err
	}
	for _, name := range l.Columns {
		if t.Test.Column(name) == nil {
			return nil, fmt.Errorf("the metrics of %s need the column %s, which %s lacks", l.Name, name, t.Test.Name)
		}
	}
	if l.Classes > 0 && l.Classes != t.Test.Classes {
		return nil, fmt.Errorf("the metrics of %s are for %d classes, and the data have %d", l.Name, l.Classes, t.Test.Classes)
	}
	m, err := t.NewModel()
	if err != nil {
		return nil, err
	}
	return t.metrics(l, m, params), nil
}

// metrics computes the metrics of the objective l on the test set.
func (t *Task) metrics(l *objective.Loss, m train.Model, params []float32) (all []measure.Value) {
	d := t.Test
	if len(l.Metrics) == 0 || d.N == 0 {
		return nil
	}
	var ranges *dataset.Ranges
	if l.Against != nil {
		ranges = t.Schema.Ranges()
	}
	e := &objective.Evaluation{Hyper: l.Hyper(), X: ranges.FromStandard(d.X), Labels: d.Y, Dim: d.Dim, Classes: d.Classes,
		Columns: map[string][]float64{}, Copies: map[string][]float32{},
		Scores: func(x []float32) []float32 {
			scores := make([]float32, len(x)/d.Dim*d.Classes)
			m.Scores(params, ranges.ToStandard(x), len(x)/d.Dim, scores)
			return scores
		},
		ByInputs: func(x, by, g []float32) { m.ByInputs(params, ranges.ToStandard(x), by, len(x)/d.Dim, g) },
	}
	for _, b := range d.Beside {
		e.Columns[b.Name], e.Copies[b.Name] = b.Data, b.Copies
	}
	for _, metric := range l.Metrics {
		all = append(all, metric.Measure.Of(metric.Of(e)))
	}
	return all
}
