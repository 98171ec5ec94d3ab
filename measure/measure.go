// Package measure says what the figures mean that a job reports of its model. Each has a
// name, a unit and a direction, so that code that shows, compares or searches runs need not
// know what was trained.
//
// Its API may change.
package measure

import (
	"fmt"
	"math"
	"strings"
)

// Direction says which of two values is the better one.
type Direction string

// The directions.
const (
	Higher Direction = "higher"
	Lower  Direction = "lower"
)

// Percent is the unit of a share, 0 to 1, which people read times 100.
const Percent = "%"

// Measure is a kind of figure.
type Measure struct {
	Name   string    `json:"name"`           // of its field and curve, such as test_loss
	Title  string    `json:"title"`          // for people, such as "test loss"
	Unit   string    `json:"unit,omitempty"` // [Percent], or what is counted; empty: a plain number
	Better Direction `json:"better"`
}

// What classifiers report of the test part.
var (
	Accuracy    = Measure{"accuracy", "test accuracy", Percent, Higher}
	TestLoss    = Measure{"test_loss", "test loss", "", Lower}
	Calibration = Measure{"calibration_error", "calibration error", Percent, Lower}
)

// What eval.curvature reports of the training loss.
var (
	Sharpness    = Measure{Name: "largest_eigenvalue", Title: "largest eigenvalue", Better: Lower}
	GradientNorm = Measure{Name: "gradient_norm", Title: "gradient norm", Better: Lower}
)

// Of returns the measure with a value.
func (m Measure) Of(x float64) Value { return Value{m, x} }

// Beats reports whether a is better than b. Every number is better than NaN.
func (m Measure) Beats(a, b float64) bool {
	if math.IsNaN(b) {
		return !math.IsNaN(a)
	}
	return m.Better == Lower && a < b || m.Better != Lower && a > b
}

// Text is x with its unit.
func (m Measure) Text(x float64) string { return m.number(x) + m.unit() }

// Spread is a mean and a standard deviation with their unit.
func (m Measure) Spread(mean, deviation float64) string {
	return m.number(mean) + " ± " + m.number(deviation) + m.unit()
}

func (m Measure) number(x float64) string {
	switch m.Unit {
	case Percent:
		return fmt.Sprintf("%.2f", 100*x)
	case "":
		if size := math.Abs(x); size > 0 && size < 1e-3 || size >= 1e6 {
			return fmt.Sprintf("%.2e", x)
		}
		return fmt.Sprintf("%.4f", x)
	}
	return fmt.Sprintf("%.1f", x)
}

func (m Measure) unit() string {
	if m.Unit == "" {
		return ""
	}
	return " " + m.Unit
}

// Value is a figure that was measured.
type Value struct {
	Measure
	Value float64 `json:"value"`
}

// String is the value with its unit.
func (v Value) String() string { return v.Text(v.Value) }

// Short is the measure's title in one word or two, as it stands beside others of a test.
func (m Measure) Short() string { return strings.TrimPrefix(m.Title, "test ") }

// List puts values into words: "loss 0.0912, calibration error 1.20 %".
func List(all []Value) string {
	words := make([]string, len(all))
	for i, v := range all {
		words[i] = v.Short() + " " + v.String()
	}
	return strings.Join(words, ", ")
}

// Find returns the value of a measure.
func Find(all []Value, name string) (x float64, ok bool) {
	for _, v := range all {
		if v.Name == name {
			return v.Value, true
		}
	}
	return 0, false
}
