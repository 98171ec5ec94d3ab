package workbook

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"tributary/internal/base/reading"
	"tributary/internal/builtin/dataset"
)

// declaredBook describes a workbook with the columns x, gap and y, in which gap has formulas.
type declaredBook struct {
	result      func(x int) int // The stored result of a formula.
	recalculate bool            // The workbook asks to be calculated when it is opened.
	lastRow     string          // It is totals, sums for undeclared totals, or empty.
}

func (b declaredBook) file() []byte {
	f := excelize.NewFile()
	must(f.NewSheet("Data")) // It is the second sheet, and the only one with cells.
	must(0, f.SetSheetRow("Data", "A1", &[]string{"x", "gap", "y"}))
	for row := 2; row <= 21; row++ {
		must(0, f.SetSheetRow("Data", fmt.Sprint("A", row), &[]int{row % 7, b.result(row % 7), row % 2}))
	}
	must(0, f.SetRowVisible("Data", 5, false))
	if b.lastRow != "" {
		must(0, f.SetSheetRow("Data", "A22", &[]int{63, 126, 1}))
		must(0, f.AddTable("Data", &excelize.Table{Range: "A1:C22"}))
	}
	must(0, f.SetCalcProps(&excelize.CalcPropsOptions{FullCalcOnLoad: &b.recalculate}))
	plain := must(f.WriteToBuffer()).Bytes()

	var out bytes.Buffer // excelize writes neither a formula with its result nor totals.
	w := zip.NewWriter(&out)
	for _, entry := range must(zip.NewReader(bytes.NewReader(plain), int64(len(plain)))).File {
		text := string(must(io.ReadAll(must(entry.Open()))))
		text = regexp.MustCompile(`<c r="B(\d+)"><v>`).ReplaceAllString(text, `<c r="B$1"><f>2*A$1</f><v>`)
		if b.lastRow == "totals" && strings.HasPrefix(entry.Name, "xl/tables/") {
			text = strings.Replace(text, ` ref="`, ` totalsRowCount="1" ref="`, 1)
		}
		must(io.WriteString(must(w.Create(entry.Name)), text))
	}
	must(0, w.Close())
	return out.Bytes()
}

func (b declaredBook) source(t *testing.T) dataset.Source {
	return dataset.Source{Name: "csv", Path: saved(t.TempDir(), "book", b.file())}
}

func twice(x int) int { return 2 * x }
func zero(int) int    { return 0 }

func TestUncomputedFormulas(t *testing.T) {
	const refusal = "has formulas, as in B21, that all hold 0"
	for _, b := range []declaredBook{{result: twice, recalculate: true}, {result: zero}} {
		if _, err := b.source(t).Describe(); err != nil {
			t.Errorf("computed formulas: %v", err)
		}
	}
	for _, lastRow := range []string{"", "totals"} { // A computed total does not vouch for its column.
		s := declaredBook{result: zero, recalculate: true, lastRow: lastRow}.source(t)
		if _, err := s.Describe(); !strings.Contains(fmt.Sprint(err), "gap "+refusal) {
			t.Errorf("got %v", err)
		}
		schema := must(declaredBook{result: twice}.source(t).Load(1)).Schema
		if _, _, err := schema.ReadExamples(s.Path, dataset.SiteOptions{}); !strings.Contains(fmt.Sprint(err), refusal) {
			t.Errorf("new rows: got %v", err)
		}
		stored := s
		stored.Rules = reading.Stored(7)
		must(stored.Describe())
		s.Ignore = []string{"gap"}
		features(t, must(s.Load(1)).Schema, s)
	}
}

func TestDeclaredTotalsAreLeftOut(t *testing.T) {
	plain, totals := declaredBook{result: twice}.source(t), declaredBook{result: twice, lastRow: "totals"}.source(t)
	if got := must(totals.Describe()); got.Rows != 20 || got.Digest != must(plain.Describe()).Digest || !strings.Contains(got.Line(), "row 22 left out") {
		t.Errorf("got %s, want 20 rows with the hidden one", got.Line())
	}
	if schema := must(plain.Load(1)).Schema; !slices.Equal(features(t, schema, totals), features(t, schema, plain)) {
		t.Error("a model sees the totals")
	}
	totals.Rules = reading.Stored(7)
	for what, s := range map[string]dataset.Source{"a stored job": totals, "a table without totals": declaredBook{result: twice, lastRow: "sums"}.source(t)} {
		if got := must(s.Describe()); got.Rows != 21 {
			t.Errorf("%s: got %s, want 21 rows", what, got.Line())
		}
	}
}
