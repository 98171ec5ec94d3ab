package predict

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strconv"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/builtin/dataset"
	"tributary/measure"
	"tributary/worker"
)

// answers computes, formats and scores the predictions for one kind of label.
type answers interface {
	// header returns the names of the CSV columns.
	header() []string
	// compute predicts the batch of n examples in x.
	compute(x []float32, n int)
	// take scores prediction i of the batch, and returns it as CSV cells and as the JSON line with the given number. A
	// row with a missing cell gets no prediction.
	take(i, number int, row dataset.Row) (cells []string, line any)
	// printScore prints how well the predictions so far match the rows' labels.
	printScore(w io.Writer)
}

func answersOf(m *worker.Classifier) answers {
	if m.Schema.Regression {
		return &numbers{model: m}
	}
	return &classes{model: m}
}

// classes are the answers of a classifier.
type classes struct {
	model       *worker.Classifier
	class       [batchRows]int
	probability [batchRows]float64
	score       score
}

func (*classes) header() []string { return []string{"class", "probability"} }

func (c *classes) compute(x []float32, n int) { c.model.Classify(x, c.class[:n], c.probability[:n]) }

func (c *classes) take(i, number int, row dataset.Row) ([]string, any) {
	line := struct {
		Row         int      `json:"row"`
		Class       *string  `json:"class"`
		Probability *float64 `json:"probability"`
	}{Row: number}
	if row.Missing != "" {
		return []string{"", ""}, line
	}
	c.score.add(row, c.class[i])
	line.Class = &c.model.Schema.Classes[c.class[i]]
	line.Probability = &c.probability[i]
	return []string{rundir.TextCell(*line.Class), strconv.FormatFloat(*line.Probability, 'g', 4, 64)}, line
}

func (c *classes) printScore(w io.Writer) { c.score.print(w, c.model.Schema.Classes) }

// numbers are the answers of a regression model.
type numbers struct {
	model        *worker.Classifier
	values       [batchRows]float64
	residuals    measure.Residuals
	invalid      int // The rows whose label is no number.
	firstInvalid dataset.Row
}

func (*numbers) header() []string { return []string{"prediction"} }

func (n *numbers) compute(x []float32, rows int) { n.model.Predict(x, n.values[:rows]) }

func (n *numbers) take(i, number int, row dataset.Row) ([]string, any) {
	line := struct {
		Row        int          `json:"row"`
		Prediction *json.Number `json:"prediction"`
	}{Row: number}
	value := n.values[i]
	if row.Missing != "" || math.IsNaN(value) || math.IsInf(value, 0) {
		return []string{"NaN"}, line // Readers of CSV would skip an empty line.
	}
	n.score(row, value)
	const digits = 6 // The model resolves about as many digits of the label's standard deviation.
	decimals := max(0, digits-int(math.Floor(math.Log10(n.model.Schema.Label.Scale))))
	text := strconv.FormatFloat(value, 'f', decimals, 64)
	line.Prediction = new(json.Number(text))
	return []string{text}, line
}

func (n *numbers) score(row dataset.Row, value float64) {
	switch {
	case row.Class >= 0:
		n.residuals.AddLabel(row.Value - n.model.Schema.LabelValue(0))
		n.residuals.SquaredErrors += (value - row.Value) * (value - row.Value)
	case row.Label != "":
		if n.invalid == 0 {
			n.firstInvalid = row
		}
		n.invalid++
	}
}

func (n *numbers) printScore(w io.Writer) {
	if r := n.residuals; r.N > 0 {
		fmt.Fprintf(w, "RMSE %v, R² %v (%.0f rows with a label)\n", measure.RMSE.Of(r.RMSE()), measure.R2.Of(r.R2()), r.N)
	}
	if n.invalid > 0 {
		fmt.Fprintf(w, "%d rows are not scored because their label is no number, the first in line %d: %.40q\n", n.invalid, n.firstInvalid.Line, n.firstInvalid.Label)
	}
}
