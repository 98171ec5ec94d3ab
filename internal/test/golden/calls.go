package golden

import (
	"encoding/json"
	"os"
	"strconv"

	"tributary/tape"
)

// CallsDir is the folder in which [Recorded] stores the calls of objectives. It is empty unless the tests of the Python
// package, which replay these calls, have set TRIBUTARY_GOLDEN_CALLS.
var CallsDir = os.Getenv("TRIBUTARY_GOLDEN_CALLS")

// batch is the part of objective.Batch that Recorded uses. The tests of package objective import this package.
type batch[M any] interface {
	ColumnNames() []string
	Get(name string) tape.Value
	Put(name string, v tape.Value)
	Moment() M
}

// recordedColumn holds its numbers as text, because JSON has no infinity.
type recordedColumn struct {
	Rows, Cols     int
	Data, Gradient []string
}

// Recorded returns the formula of the named objective, which also writes each call to a file in [CallsDir]: the batch,
// and the value and gradients that the calling test compares with a golden file.
func Recorded[B batch[M], M any](name string, formula func(B) tape.Value) func(B) tape.Value {
	if CallsDir == "" {
		return formula
	}
	return func(b B) tape.Value {
		// A test may derive one column from another. Gradients by copies leave out that dependence.
		names := b.ColumnNames()
		var originals, copies []tape.Value
		for i, column := range names {
			originals, copies = append(originals, b.Get(column)), append(copies, b.Get(column).Scale(1))
			b.Put(column, copies[i])
		}
		y := formula(b)
		columns := map[string]recordedColumn{}
		for i, g := range tape.Grad(nil, y.Mean(), copies...) {
			columns[names[i]] = recordedColumn{g.Rows(), g.Cols(), asText(copies[i]), asText(g)}
			if b.Get(names[i]) == copies[i] {
				b.Put(names[i], originals[i])
			}
		}
		if err := writeCall(map[string]any{"Name": name, "Batch": b, "Moment": b.Moment(), "Columns": columns, "Value": asText(y.Mean())[0]}); err != nil {
			panic(err)
		}
		return y
	}
}

func asText(v tape.Value) []string {
	texts := []string{}
	for _, x := range v.Data() {
		texts = append(texts, strconv.FormatFloat(x, 'g', -1, 64))
	}
	return texts
}

func writeCall(call any) error {
	f, err := os.CreateTemp(CallsDir, "*.json")
	if err != nil {
		return err
	}
	if err := json.NewEncoder(f).Encode(call); err != nil {
		f.Close() // The first error is the one to report.
		return err
	}
	return f.Close()
}
