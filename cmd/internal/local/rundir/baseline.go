package rundir

import (
	"fmt"

	"tributary/measure"
)

// Baseline compares a classifier with one that always predicts the commonest class of the test rows.
type Baseline struct {
	Class string  `json:"class"`
	Share float64 `json:"share"` // the fraction of the test rows that have this class
	// OnlyPrediction is set if the model predicts this one class for all test rows.
	OnlyPrediction *string `json:"only_prediction,omitempty"`
}

// String describes the commonest class and its share.
func (b *Baseline) String() string {
	return fmt.Sprintf("%s of the test rows have the commonest class, %.60q", measure.Accuracy.Text(b.Share), b.Class)
}

// Warning returns a warning if the model predicts only one class, and otherwise "".
func (b *Baseline) Warning() string {
	if b.OnlyPrediction == nil {
		return ""
	}
	return fmt.Sprintf("the model predicts only one class, %.60q, for all test rows", *b.OnlyPrediction)
}

// FitWarning returns a warning if the final measures of a regression have a negative R², and otherwise "".
func FitWarning(measures []measure.Value) string {
	for _, m := range measures {
		if (m.Name == measure.R2.Name || m.Name == measure.ClientR2.Name) && m.Value < 0 {
			return fmt.Sprintf("the %s is negative, so the model predicts worse than the mean of the labels", m.Title)
		}
	}
	return ""
}

// FitAdvice follows a [FitWarning] in a run's report.
const FitAdvice = "check the label column and the learning rate, or train longer"

// Lines returns the lines that follow the accuracy in a run's report. A nil baseline has none.
func (b *Baseline) Lines() []string {
	if b == nil {
		return nil
	}
	lines := []string{"baseline       " + b.String()}
	if text := b.Warning(); text != "" {
		lines = append(lines, "warning        "+text+": check the label column and the learning rate; data.balance gives rare classes more weight")
	}
	return lines
}
