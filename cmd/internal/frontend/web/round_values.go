package web

import (
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// These are the metrics of a round that have fields of their own.
var (
	trainingLoss      = measure.Measure{Name: "loss", Title: "training loss", Better: measure.Lower}
	consensusDistance = measure.Measure{Name: watch.ConsensusDistance, Title: "consensus distance", Better: measure.Lower}
	worstAccuracy     = measure.Measure{Name: "worst_accuracy", Title: "worst accuracy", Unit: measure.Percent, Better: measure.Higher}
)

// roundValues returns every metric of a round once: the model's evaluation, that by the clients, and then the training.
// It appends to x.Measures.
func roundValues(x *watch.Round) []measure.Value {
	values := x.Measures
	add := func(m measure.Measure, value float64, measured bool) {
		if _, listed := measure.Find(values, m.Name); measured && !listed {
			values = append(values, m.Of(value))
		}
	}
	add(measure.Accuracy, x.Accuracy, x.Accuracy != 0)
	add(measure.TestLoss, x.TestLoss, x.TestLoss != 0)
	if x.Judged != nil && x.ClientAccuracy != nil { // Earlier releases wrote 0 if there was none.
		add(measure.ClientAccuracy, *x.ClientAccuracy, *x.ClientAccuracy > 0 && *x.ClientAccuracy <= 1)
	}
	for _, v := range x.ClientValues() {
		if v.Measure == measure.ClientAccuracy && v.Value > 1 { // The clients report a percentage, not a fraction.
			v.Unit = ""
		}
		add(v.Measure, v.Value, true)
	}
	if x.Apart != nil {
		add(worstAccuracy, x.Worst, x.Worst != 0)
		add(consensusDistance, x.Distance, true)
	}
	add(trainingLoss, x.Loss, x.Loss != 0) // It is 0 if the round is private, or if no client has reported one.
	return values
}

// lastRoundValues returns the metrics of the last complete line in a run's rounds file.
func lastRoundValues(f *folder) []measure.Value {
	file, err := f.open(rundir.RoundsFile)
	if err != nil {
		return nil
	}
	defer file.Close()
	for line := range rundir.LastLines(file) {
		if x, ok := new(roundDecoder).decode(line); ok {
			values := roundValues(&x)
			return values[:min(len(values), maxMetrics)]
		}
	}
	return nil
}
