package dataset

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestParseFloatEqualsStrconv(t *testing.T) {
	cells := []string{"", "-", ".", "-.", "-0", "0.", ".5", "+1", "1e-3", "0x1p-2", "1_0", "--1", "1-2", "12:30", "1/2", "1..2", "1e999", "-inf",
		"999999999999999", "9007199254740993", "16777217", "16777217.0000001", "0.000000000000001", "123456789012345678901234567890"}
	r := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		x := float32(math.Exp(r.NormFloat64() * 6))
		between := (float64(x) + float64(math.Nextafter32(x, 0))) / 2
		cells = append(cells, strconv.FormatFloat(between, 'g', 15, 64), strconv.FormatFloat(-between, 'f', r.IntN(12), 64))
	}
	for _, cell := range cells {
		for _, bits := range []int{32, 64} {
			want, err := strconv.ParseFloat(cell, bits)
			got, ok := parseFloat(cell, bits)
			if ok != (err == nil && !math.IsInf(want, 0)) || ok && math.Float64bits(got) != math.Float64bits(want) {
				t.Fatalf("%q with %d bits: got %v, %v, want %v, %v", cell, bits, got, ok, want, err)
			}
		}
	}
}

func FuzzEachMember(f *testing.F) {
	for _, text := range []string{`{}`, `{ }`, `[1]`, `null`, `{"":1,"a":2,"a":null}`, "{\"\xff\" : \"\\\\\" ,\n\"\\u00e9\\\"\":[{\"x\":\"]}\"},2], \"b\":{}}"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var want map[string]json.RawMessage
		isObject := json.Unmarshal(text, &want) == nil && want != nil
		got := map[string]string{}
		var value json.RawMessage
		err := json.Unmarshal(text, &value)
		if err == nil {
			err = eachMember(value, func(key, value string) error { got[key] = value; return nil })
		}
		if (err == nil) != isObject || isObject && !maps.EqualFunc(got, want, func(a string, b json.RawMessage) bool { return a == string(b) }) {
			t.Errorf("%s: got %q, %v, want %q", text, got, err, want)
		}
	})
}

func TestRowsAheadKeepTheirOrder(t *testing.T) {
	const rows = 5 * batchCells
	counting := func() *rowReader {
		r, cells, line := &rowReader{guard: &guard{}, named: true, numbers: make([]float64, 2)}, make([]string, 2), 0
		r.read = func() ([]string, int, error) {
			if line++; line > rows {
				return nil, 0, io.ErrUnexpectedEOF
			}
			cells[0], r.numbers[1] = fmt.Sprint(line), float64(line)
			return cells, line, nil
		}
		return r
	}
	a := counting().readAhead()
	defer a.stop()
	for line := 1; line <= rows; line++ {
		if row, err := a.next(); err != nil || row[0] != fmt.Sprint(line) || a.numbers[1] != float64(line) || a.line != line {
			t.Fatalf("row %d is %q and %v in line %d: %v", line, row, a.numbers, a.line, err)
		}
	}
	if _, err := a.next(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("after the last row: %v", err)
	}
	counting().readAhead().stop() // It returns although rows are left.
}
