// Package workbook lets package dataset read Excel workbooks. The commands import it for that effect, so that Go programs
// which use the libraries do not link github.com/xuri/excelize.
package workbook

import (
	"archive/zip"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/xuri/excelize/v2"

	"tributary/internal/builtin/dataset"
)

func init() { dataset.RegisterWorkbooks(open) }

// These limits keep a small compressed file from filling the memory when it is unpacked.
const (
	maxUnpacked = 256 << 20 // The bytes of all entries of the archive.
	maxCells    = 32 << 20  // The cells of a sheet, with the empty ones between those that have values.
	maxText     = 512 << 20 // The bytes of a sheet's cells. Many cells can share one long text.
)

// book implements [dataset.Workbook]. It can write one sheet, once.
type book struct {
	file     *excelize.File
	from1904 bool   // Dates count from 1904, as in workbooks of early Excel for Mac.
	totals   []area // The cells that are left out.
}

func open(file []byte) (_ dataset.Workbook, err error) {
	defer refuseDamaged(&err)
	archive, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return nil, damaged(err)
	}
	var size uint64
	for _, entry := range archive.File { // The declared sizes can be trusted, because package zip enforces them.
		if size += min(entry.UncompressedSize64, maxUnpacked+1); size > maxUnpacked {
			return nil, fmt.Errorf("is a workbook that unpacks to more than %d MiB: save the sheet as CSV", maxUnpacked>>20)
		}
	}
	if !slices.ContainsFunc(archive.File, func(entry *zip.File) bool { return entry.Name == "xl/workbook.xml" }) {
		return nil, errors.New("is an Office document, but not an .xlsx workbook: save its table as .xlsx or CSV")
	}
	// When both size limits are equal, excelize creates no temporary files, so the workbook needs no Close.
	f, err := excelize.OpenReader(bytes.NewReader(file), excelize.Options{UnzipSizeLimit: maxUnpacked, UnzipXMLSizeLimit: maxUnpacked})
	if err != nil {
		return nil, damaged(err)
	}
	props, err := f.GetWorkbookProps()
	if err != nil {
		return nil, damaged(err)
	}
	return &book{file: f, from1904: props.Date1904 != nil && *props.Date1904}, nil
}

// Sheets implements [dataset.Workbook].
func (b *book) Sheets(all bool) (names []string, err error) {
	defer refuseDamaged(&err)
	for _, name := range b.file.GetSheetList() {
		visible, err := b.file.GetSheetVisible(name)
		if err != nil {
			return nil, damaged(err)
		}
		rows, err := b.file.Rows(name)
		if err != nil {
			return nil, damaged(err)
		}
		for (visible || all) && rows.Next() {
			cells, err := rows.Columns(excelize.Options{RawCellValue: true})
			if err != nil {
				return nil, damaged(err)
			}
			if len(cells) > 0 {
				names = append(names, name)
				break
			}
		}
	}
	return names, nil
}

// WriteCSV implements [dataset.Workbook]. Line n of the text is row n of the sheet.
func (b *book) WriteCSV(w io.Writer, sheet string) (err error) {
	defer refuseDamaged(&err)
	simplifyFormats(b.file, false)
	rewriteSheets(b.file, markDecimals)
	rows, width, err := b.rows(sheet, func(row, shown []string) {
		for i := range shown {
			row[i] = b.cell(row[i], shown[i])
		}
	})
	if err != nil {
		return err
	}
	return writeRows(w, rows, width)
}

// WriteTypedCSV implements the optional method of [dataset.Workbook].
func (b *book) WriteTypedCSV(w io.Writer, sheet string) (numbers [][]bool, err error) {
	defer refuseDamaged(&err)
	simplifyFormats(b.file, true)
	rewriteSheets(b.file, padFractions)
	rows, width, err := b.rows(sheet, func(row, shown []string) {
		isNumber := make([]bool, len(row))
		for i := range shown {
			if text, ok := number(row[i], shown[i]); ok {
				row[i], isNumber[i] = text, true
			} else if row[i] != shown[i] {
				row[i] = b.cell(row[i], shown[i])
			}
		}
		numbers = append(numbers, isNumber)
	})
	if err != nil {
		return nil, err
	}
	var blank []string
	if width == 1 {
		blank = []string{" "} // An empty line would not count as a record.
	}
	for i, row := range rows {
		if len(row) == 0 || slices.Equal(row, []string{""}) {
			rows[i] = blank
		}
	}
	return numbers, writeRows(w, rows, width)
}

// writeRows writes the rows of a sheet as CSV.
func writeRows(w io.Writer, rows [][]string, width int) error {
	out, line := csv.NewWriter(w), make([]string, width)
	above := true
	for _, row := range rows {
		clear(line[copy(line, row):])
		cells := line
		if above = above && isTitle(row, width); above && len(row) > 0 {
			cells = row // Do not pad a title row: the CSV reader recognizes a title by its fewer fields.
		}
		if err := out.Write(cells); err != nil {
			return err
		}
	}
	out.Flush()
	return out.Error()
}

// isTitle reports whether a row at the top of a sheet has too few filled cells to be the header or a row of data.
func isTitle(row []string, width int) bool {
	filled := len(slices.DeleteFunc(slices.Clone(row), func(cell string) bool { return cell == "" }))
	return filled <= 1 || filled == 2 && width > 4
}

// rows returns the cells of a sheet, and the length of its longest row. The row iterator of excelize reports no cell
// types, so rows reads the sheet twice side by side, raw and formatted. A cell that stores a number but is not
// formatted as a number is a date or a boolean. convert replaces the raw cells of each row by their text.
func (b *book) rows(sheet string, convert func(row, shown []string)) (rows [][]string, width int, err error) {
	if err := b.checkSheets(sheet); err != nil {
		return nil, 0, err
	}
	stored, err := b.file.Rows(sheet)
	if err != nil {
		return nil, 0, damaged(err)
	}
	shown, err := b.file.Rows(sheet)
	if err != nil {
		return nil, 0, damaged(err)
	}
	used, text := 0, 0
	for stored.Next() && shown.Next() {
		row, err := stored.Columns(excelize.Options{RawCellValue: true})
		formatted, errShown := shown.Columns()
		if err = errors.Join(err, errShown); err != nil {
			return nil, 0, damaged(err)
		}
		row = b.withoutTotals(row, len(rows)+1)
		convert(row, formatted[:min(len(row), len(formatted))])
		for _, cell := range row {
			text += len(cell)
		}
		if rows = append(rows, row); len(row) > 0 {
			used, width = len(rows), max(width, len(row))
		}
		if used*width > maxCells || text > maxText {
			return nil, 0, fmt.Errorf("has more than %d million cells or %d MiB of text: delete stray cells far from the table, or save the sheet as CSV",
				maxCells>>20, maxText>>20)
		}
	}
	if err := stored.Error(); err != nil {
		return nil, 0, damaged(err)
	}
	return rows[:used], width, nil
}

// damaged returns the error for a corrupt workbook. It does not wrap cause, because callers would take a wrapped io.EOF
// for the end of the sheet.
func damaged(cause any) error {
	return fmt.Errorf("is a workbook that is damaged or truncated (%v): download or save it again", cause)
}

// refuseDamaged turns a panic of the library into an error.
func refuseDamaged(err *error) {
	if cause := recover(); cause != nil {
		*err = damaged(cause)
	}
}
