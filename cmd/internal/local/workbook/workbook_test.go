package workbook

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"tributary/internal/base/reading"
	"tributary/internal/builtin/dataset"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

func describe(t *testing.T, file []byte, sheet string) (*dataset.Summary, error) {
	path := filepath.Join(t.TempDir(), "book")
	must(0, os.WriteFile(path, file, 0o600))
	return dataset.Source{Name: "csv", Path: path, Sheet: sheet, Missing: dataset.MissingMean}.Describe()
}

// The workbooks that pandas and openpyxl wrote have the digest of the same table in CSV.
func TestFilesOfOtherPrograms(t *testing.T) {
	for _, c := range []struct{ book, sheet, csv string }{
		{"pandas.xlsx", "", "plain.csv"},
		{"report.xlsx", "Sales", "report.csv"}, // Its first column is formatted as percentages.
	} {
		text := dataset.Source{Name: "csv", Path: "testdata/" + c.csv, Missing: dataset.MissingMean}
		book := text
		book.Path, book.Sheet = "testdata/"+c.book, c.sheet
		if got, want := must(book.Describe()), must(text.Describe()); got.Digest != want.Digest {
			t.Errorf("%+v:\ngot  %s\nwant %s", c, got.Line(), want.Line())
		}
		schema := must(text.Load(1)).Schema
		if !slices.Equal(features(t, schema, book), features(t, schema, text)) {
			t.Errorf("%+v: a model sees other rows than in CSV", c)
		}
	}
}

func TestStoredJobReadsPercentagesAsFractions(t *testing.T) {
	want := must(describe(t, must(os.ReadFile("testdata/plain.csv")), ""))
	book := dataset.Source{Name: "csv", Path: "testdata/report.xlsx", Sheet: "Sales", Missing: dataset.MissingMean, Rules: reading.Stored(4)}
	if got := must(book.Describe()); got.Digest != want.Digest {
		t.Errorf("got  %s\nwant %s", got.Line(), want.Line())
	}
}

func TestSheetIsNamed(t *testing.T) {
	report := must(os.ReadFile("testdata/report.xlsx"))
	if _, err := describe(t, report, ""); err == nil || !strings.Contains(err.Error(), "several sheets with data (Sales, Formulas): name one with data.sheet") {
		t.Errorf("got %v", err)
	}
	if sum, err := describe(t, report, "Sales"); err != nil || sum.Examples != 24 {
		t.Errorf("%v: %s", err, sum.Line())
	}
}

// rewritten returns a workbook in which change has replaced the content of the first sheet.
func rewritten(file []byte, change func([]byte) []byte) []byte {
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, entry := range must(zip.NewReader(bytes.NewReader(file), int64(len(file)))).File {
		content := must(io.ReadAll(must(entry.Open())))
		if entry.Name == "xl/worksheets/sheet1.xml" {
			content = change(content)
		}
		must(must(w.Create(entry.Name)).Write(content))
	}
	must(0, w.Close())
	return out.Bytes()
}

func TestRefusals(t *testing.T) {
	one, report := must(os.ReadFile("testdata/pandas.xlsx")), must(os.ReadFile("testdata/report.xlsx"))
	var bomb bytes.Buffer
	w := zip.NewWriter(&bomb)
	must(w.CreateRaw(&zip.FileHeader{Name: "xl/workbook.xml", UncompressedSize64: maxUnpacked + 1}))
	must(0, w.Close())
	far := excelize.NewFile()
	must(0, far.SetCellValue("Sheet1", "XFD3000", 1))
	for _, c := range []struct {
		file        []byte
		sheet, want string
	}{
		{report, "Sale", `no sheet "Sale" with data`},
		{report, "Formulas", "the formula in B2 has no stored result"},
		{[]byte("a,b\n1,x\n2,y\n"), "Sales", "is not a workbook"},
		{one[:len(one)/2], "", "damaged or truncated"},
		{rewritten(one, func(sheet []byte) []byte { return sheet[:len(sheet)/2] }), "", "damaged or truncated"},
		{bomb.Bytes(), "", "unpacks to more than 256 MiB"},
		{must(far.WriteToBuffer()).Bytes(), "", "delete stray cells"},
	} {
		if _, err := describe(t, c.file, c.sheet); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

// Numbers keep their values beside cells of text that have a decimal comma and points between thousands.
func TestDecimalComma(t *testing.T) {
	f := excelize.NewFile()
	for i, row := range [][]any{{"stored", "typed", "c"}, {1.234, "1.400", "x"}, {2.345, "35,9", "y"}} {
		must(0, f.SetSheetRow("Sheet1", fmt.Sprint("A", i+1), &row))
	}
	path := saved(t.TempDir(), "book", must(f.WriteToBuffer()).Bytes())
	s, _, err := dataset.Source{Name: "csv", Path: path, Decimal: dataset.DecimalComma}.Schema()
	if err != nil || s.Columns[0].Max != 2.345 || s.Columns[1].Min != 35.9 || s.Columns[1].Max != 1400 {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestDates(t *testing.T) {
	for _, c := range []struct {
		from1904     bool
		stored, want string
	}{{false, "45322", "2024-01-31"}, {true, "43860.5", "2024-01-31 12:00:00"}, {false, "0.75", "18:00:00"}, {false, "1", "1900-01-01"}} {
		if got := (&book{from1904: c.from1904}).cell(c.stored, "01-31-24"); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// The fuzzer changes the sheet, because it cannot get past the checksums of the archive.
func FuzzSheet(f *testing.F) {
	file := must(os.ReadFile("testdata/pandas.xlsx"))
	f.Add([]byte(`<worksheet><sheetData><row r="1"><c r="A1" s="1"><v>45322</v></c><c t="s"><v>0</v></c><c r="C1"><f>A1</f></c></row></sheetData></worksheet>`))
	f.Fuzz(func(t *testing.T, sheet []byte) {
		b := must(open(rewritten(file, func([]byte) []byte { return sheet })))
		var text bytes.Buffer
		if _, err := b.(*book).WriteTypedCSV(&text, "Sheet1"); err != nil && text.Len() > 0 {
			t.Errorf("a part of the sheet was written before %v", err)
		}
	})
}
