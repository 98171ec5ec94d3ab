package workbook

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"tributary/internal/base/reading"
	"tributary/internal/builtin/dataset"
)

// sheetOf returns a workbook whose first column repeats the cells in a number format. A cell that starts with an
// apostrophe is text, and the others are stored digit by digit.
func sheetOf(style excelize.Style, cells ...string) []byte {
	f := excelize.NewFile()
	must(0, f.SetSheetRow("Sheet1", "A1", &[]string{"x", "y"}))
	for i := range 24 {
		at := fmt.Sprint("A", i+2)
		if text, ok := strings.CutPrefix(cells[i%len(cells)], "'"); ok {
			must(0, f.SetCellStr("Sheet1", at, text))
		} else {
			must(0, f.SetCellDefault("Sheet1", at, text))
		}
		must(0, f.SetCellValue("Sheet1", fmt.Sprint("B", i+2), i%2))
	}
	must(0, f.SetCellStyle("Sheet1", "A2", "A25", must(f.NewStyle(&style))))
	return must(f.WriteToBuffer()).Bytes()
}

// csvOf returns the table of sheetOf as a CSV file.
func csvOf(cells ...string) []byte {
	text := []byte("x,y\n")
	for i := range 24 {
		text = fmt.Appendf(text, "%q,%d\n", cells[i%len(cells)], i%2)
	}
	return text
}

// features returns what a model sees of a file.
func features(t *testing.T, schema *dataset.Schema, from dataset.Source) (all []float32) {
	rows := must(schema.NewReaderWith(bytes.NewReader(must(os.ReadFile(from.Path))), dataset.FileOptions{Sheet: from.Sheet}))
	for x := make([]float32, schema.Dim()); ; all = append(all, x...) {
		if _, err := rows.Next(x); err == io.EOF {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestWorkbookIsReadLikeItsCSVFile(t *testing.T) {
	percent := excelize.Style{NumFmt: 9}
	custom := func(code string) excelize.Style { return excelize.Style{CustomNumFmt: &code} }
	for _, c := range []struct {
		name, stored, csv, decimal string
		style                      excelize.Style
		reading                    int
	}{
		{name: "percent", style: percent, stored: "0.44 7.0000000000000007E-2 1 0 -0.5", csv: "44% 7% 100% 0% -50%"},
		{name: "unrounded percent", style: excelize.Style{NumFmt: 10}, stored: "0.123456 1E-7", csv: "12.3456% 0.00001%"},
		{name: "custom percent", style: custom(`0.0\ %;[Red]\-0.0\ %`), stored: "0.445 -0.1", csv: "44.5% -10%"},
		{name: "quoted percent sign", style: custom(`0"%"`), stored: "44 7.5", csv: "44 7.5"},
		{name: "text in a percent cell", style: percent, stored: "0.44 '0.5 'all", csv: "44% 0.5 all"},
		{name: "stored digits", stored: "1.1000000000000001 2.2000000000000002 '2.3b", csv: "1.1 2.2 2.3b"},
		{name: "three decimals", stored: "1.234 2.345 'x", csv: "1.234 2.345 x"},
		{name: "only numbers", stored: "1.234 1.1000000000000001 2.0", csv: "1.234 1.1 2"},
		{name: "text keeps its zeros", stored: "1.1 '1.10 '1.1 'x", csv: "1.1 1.10 1.1 x"},
		{name: "exponents", stored: "1E-3 1234567.5 9007199254740993 'x", csv: "0.001 1234567.5 9007199254740993 x"},
		{name: "rounding format", style: custom("#,##0.0"), stored: "1234.56 2", csv: "1234.56 2"},
		{name: "decimal comma", decimal: "comma", stored: "1.234 2.5 '1.400 '35,9", csv: "1,234 2,5 1.400 35,9"},
		{name: "percent and comma", decimal: "comma", style: percent, stored: "0.01234 0.5", csv: "1,234% 50%"},
		{name: "percent of 0.3.0", reading: 4, style: percent, stored: "0.44 0.5", csv: "0.44 0.5"},
		{name: "digits of 0.3.0", reading: 4, stored: "1.1000000000000001 1.234 'x", csv: "1.1000000000000001 1.2340 x"},
	} {
		book, text := sheetOf(c.style, strings.Fields(c.stored)...), csvOf(strings.Fields(c.csv)...)
		for _, label := range []string{"y", "x"} {
			if label == "x" && c.decimal != "" {
				continue // A class keeps its spelling, and a workbook does not store its decimal mark.
			}
			t.Run(c.name+"/label "+label, func(t *testing.T) {
				source := func(file []byte) dataset.Source {
					path := saved(t.TempDir(), "table", file)
					return dataset.Source{Name: "csv", Path: path, Label: label, Decimal: c.decimal, Rules: reading.Stored(cmp.Or(c.reading, reading.Current))}
				}
				got, want := must(source(book).Describe()), must(source(text).Describe())
				if got.Digest != want.Digest {
					t.Errorf("the digests differ:\ngot  %+v\nwant %+v", got.Columns[0], want.Columns[0])
				}
				schema := must(source(text).Load(1)).Schema
				if got, want := features(t, schema, source(book)), features(t, schema, source(text)); !slices.Equal(got, want) {
					t.Errorf("a model sees %v, want %v", got, want)
				}
			})
		}
	}
}

func TestTextOfFormulaIsNotPadded(t *testing.T) {
	const sheet = `<c t="str"><f>B1</f><v>1.234</v></c><c><f>B2</f><v>1.5%s</v></c><c t="s"><v>7</v></c>`
	if got := padFractions(fmt.Appendf(nil, sheet, "")); string(got) != fmt.Sprintf(sheet, "0") {
		t.Errorf("got %s", got)
	}
}

func TestPlainNumbersInPlaceOfPercentages(t *testing.T) {
	book := sheetOf(excelize.Style{NumFmt: 9}, "0.44", "0.5")
	schema := must(dataset.Source{Name: "csv", Path: saved(t.TempDir(), "book", book)}.Load(1)).Schema
	for want, file := range [][]byte{book, csvOf("44")} {
		rows := must(schema.NewReader(bytes.NewReader(file), ""))
		must(rows.Next(make([]float32, 1)))
		if got := rows.Warnings(); len(got) != want {
			t.Errorf("got %q, want %d warnings", got, want)
		}
	}
	rows := must(schema.NewReader(bytes.NewReader(sheetOf(excelize.Style{}, "0.44")), ""))
	if _, err := rows.Next(make([]float32, 1)); !strings.Contains(fmt.Sprint(err), "may be 0.44% or 44%") {
		t.Errorf("a fraction: got %v", err)
	}
}
