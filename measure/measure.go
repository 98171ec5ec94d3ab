// Package measure describes the evaluation metrics that a job reports about its model. Each has a name, a unit and a
// direction, so code that displays, compares or searches runs does not need to know what was trained.
package measure

import (
	"fmt"
	"math"
	"strings"
)

// Direction says whether higher or lower values of a measure are better.
type Direction string

// These are the two values of [Direction].
const (
	Higher Direction = "higher"
	Lower  Direction = "lower"
)

// Percent is the unit of a fraction in [0, 1], which is displayed multiplied by 100.
const Percent = "%"

// Measure describes an evaluation metric, such as test accuracy.
type Measure struct {
	Name   string    `json:"name"`           // name of its JSON field and curve, such as test_loss
	Title  string    `json:"title"`          // display name, such as "test loss"
	Unit   string    `json:"unit,omitempty"` // [Percent], or the thing counted; empty for a plain number
	Better Direction `json:"better"`
}

// These measures are reported for classifiers on the test set.
var (
	Accuracy    = Measure{"accuracy", "test accuracy", Percent, Higher}
	TestLoss    = Measure{"test_loss", "test loss", "", Lower}
	Calibration = Measure{"calibration_error", "calibration error", Percent, Lower}
)

// These measures are the means over the federated clients that evaluate the model on their own data.
var (
	ClientAccuracy = Measure{"client_accuracy", "client accuracy", Percent, Higher}
	ClientLoss     = Measure{"client_loss", "client loss", "", Lower}
)

// These measures of the training loss are reported with eval.curvature.
var (
	Sharpness    = Measure{Name: "largest_eigenvalue", Title: "largest eigenvalue", Better: Lower}
	GradientNorm = Measure{Name: "gradient_norm", Title: "gradient norm", Better: Lower}
)

// Of returns a [Value] that pairs the measure with the measured number x.
func (m Measure) Of(x float64) Value { return Value{m, x} }

// Beats reports whether a is better than b. Every number is better than NaN.
func (m Measure) Beats(a, b float64) bool {
	if math.IsNaN(b) {
		return !math.IsNaN(a)
	}
	return m.Better == Lower && a < b || m.Better != Lower && a > b
}

// Text formats x with the measure's unit.
func (m Measure) Text(x float64) string { return m.number(x) + m.unit() }

// Spread formats a mean and a standard deviation as "mean ± deviation", followed by the measure's unit.
func (m Measure) Spread(mean, deviation float64) string {
	return m.number(mean) + " ± " + m.number(deviation) + m.unit()
}

func (m Measure) number(x float64) string {
	switch m.Unit {
	case Percent:
		return fmt.Sprintf("%.2f", 100*x)
	case "":
		return Number(x)
	}
	return fmt.Sprintf("%.1f", x)
}

// Number formats a result without a unit: with four decimals, and with enough digits to compare very small or large
// results. The live page writes the same digits.
func Number(x float64) string {
	switch size := math.Abs(x); {
	case size > 0 && size < 1e-4 || size >= 1e12:
		return fmt.Sprintf("%.3e", x)
	case size > 0 && size < 0.01:
		return fmt.Sprintf("%#.4g", x)
	case size >= 1e6:
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.4f", x)
}

func (m Measure) unit() string {
	if m.Unit == "" {
		return ""
	}
	return " " + m.Unit
}

// Value is a measured number together with its [Measure].
type Value struct {
	Measure
	Value float64 `json:"value"`
}

// String formats the value with its unit.
func (v Value) String() string { return v.Text(v.Value) }

// Short returns the measure's title without the prefix "test ", for lists of test results.
func (m Measure) Short() string { return strings.TrimPrefix(m.Title, "test ") }

// List formats the values as one line, such as "loss 0.0912, calibration error 1.20 %".
func List(all []Value) string {
	words := make([]string, len(all))
	for i, v := range all {
		words[i] = v.Short() + " " + v.String()
	}
	return strings.Join(words, ", ")
}

// Find returns the value of the named measure in all, and reports whether it is there.
func Find(all []Value, name string) (x float64, ok bool) {
	for _, v := range all {
		if v.Name == name {
			return v.Value, true
		}
	}
	return 0, false
}
