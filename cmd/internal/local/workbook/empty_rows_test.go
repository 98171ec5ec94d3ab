package workbook

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/xuri/excelize/v2"

	"tributary/internal/builtin/dataset"
)

// Predictions have no key, so a row without values must keep its place in every format.
func TestEmptyRowsKeepTheirPlaces(t *testing.T) {
	schema := must(dataset.Source{Name: "csv", Path: saved(t.TempDir(), "train", csvOf("3", "5", "9"))}.Load(1)).Schema
	sheet := func(names ...string) string {
		f := excelize.NewFile()
		must(0, f.SetSheetRow("Sheet1", "A1", &names))
		must(0, f.SetCellValue("Sheet1", "A3", 3))
		must(0, f.SetCellValue("Sheet1", "A5", 5))
		return must(f.WriteToBuffer()).String()
	}
	var columns bytes.Buffer
	must(0, parquet.Write(&columns, []struct {
		X *float64 `parquet:"x,optional"`
	}{{}, {new(3.0)}, {}, {new(5.0)}}))
	for name, parts := range map[string][]string{
		"CSV":                    {",\nx,y\n,\n3,0\n\n \n,\n5,1\n"},
		"CSV without a header":   {",\n3,0\n,\n5,1\n"},
		"CSV of one column":      {"x\n\"\"\n3\n\n\"\"\n5\n"},
		"JSON":                   {`[{}, {"x": 3}, {"x": null}, {"x": 5}]`},
		"Parquet":                {columns.String()},
		"workbook":               {sheet("x", "y")},
		"workbook of one column": {sheet("x")},
		"folder":                 {"x,y\n,\n3,0\n", ",\n5,1\n"},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			for i, part := range parts {
				if file := saved(path, fmt.Sprintf("part-%d.csv", i), []byte(part)); len(parts) == 1 {
					path = file
				}
			}
			file := must(os.Open(path))
			defer file.Close()
			rows := must(schema.NewReader(file, ""))
			for i, want := range []string{`column "x"`, "", `column "x"`, ""} {
				if row, err := rows.Next(make([]float32, 1)); err != nil || row.Missing != want {
					t.Fatalf("row %d: got %+v, %v; want the missing column %q", i+1, row, err, want)
				}
			}
			if row, err := rows.Next(make([]float32, 1)); err != io.EOF {
				t.Errorf("after the last row: got %+v, %v", row, err)
			}
		})
	}
}
