package results

import (
	"slices"
	"strconv"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/train"
	"tributary/measure"
	"tributary/worker"
)

// BaselineOf returns the baseline for the model with the given parameters and final measures. It returns nil unless
// the main measure is a classifier's accuracy.
func BaselineOf(task *worker.Task, params []float32, measures []measure.Value) (*rundir.Baseline, error) {
	if len(measures) == 0 || measures[0].Measure != measure.Accuracy || task.World != nil || task.Test.N == 0 {
		return nil, nil
	}
	model, err := task.NewModel()
	if err != nil {
		return nil, err
	}
	test, classes := task.Test, task.Test.Classes
	scores := make([]float32, test.N*classes)
	model.Scores(params, test.X, test.N, scores)
	labelled, predicted := make([]int, classes), make([]int, classes)
	for i, label := range test.Y {
		class, _ := train.Likeliest(scores[i*classes : (i+1)*classes])
		predicted[class]++
		labelled[label]++
	}
	most := slices.Max(labelled)
	b := &rundir.Baseline{Class: className(task, slices.Index(labelled, most)), Share: float64(most) / float64(test.N)}
	if class := slices.Index(predicted, test.N); class >= 0 && test.N > 1 {
		b.OnlyPrediction = new(className(task, class))
	}
	return b, nil
}

// Remarks returns the lines that follow the final measures in a run's report. task and baseline may be nil.
func Remarks(task *worker.Task, measures []measure.Value, baseline *rundir.Baseline) []string {
	lines := baseline.Lines()
	if text := rundir.FitWarning(measures); text != "" {
		lines = append(lines, "warning        "+text+": "+rundir.FitAdvice)
	}
	if baseline != nil && task != nil && task.LabelDoubt() != "" {
		lines = append(lines, "warning        "+task.LabelDoubt())
	}
	return lines
}

func className(task *worker.Task, class int) string {
	if task.Schema != nil && class < len(task.Schema.Classes) {
		return task.Schema.Classes[class]
	}
	return strconv.Itoa(class)
}
