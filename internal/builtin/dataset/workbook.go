package dataset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/reading"
)

// Workbook is an open Excel workbook. It may also have the method
// WriteTypedCSV(w io.Writer, sheet string) (numbers [][]bool, err error), which new jobs prefer. That method writes
// numbers in their shortest form and percentages as 44%, and reports for each cell of each record whether it is a
// stored number, whose point is a decimal mark in any notation.
type Workbook interface {
	// Sheets returns the names of the sheets that have data. Hidden ones are listed only with all.
	Sheets(all bool) ([]string, error)
	// Declared returns what the workbook declares about a sheet. Writing the sheet then leaves out its rows of totals.
	Declared(sheet string) (Declarations, error)
	// WriteCSV writes a sheet with commas between its cells, plain numbers, and dates as YYYY-MM-DD.
	WriteCSV(w io.Writer, sheet string) error
}

// Declarations holds what a workbook says about a sheet, beyond the values of its cells.
type Declarations struct {
	// Totals has the rows that tables declare as their totals, counted from 1.
	Totals []int
	// Uncomputed has the last formula of each column in which all formulas hold 0, if the workbook asks to be calculated
	// when it is opened. Columns count from 0.
	Uncomputed map[int]SheetCell
}

// SheetCell is the place of a cell in a sheet.
type SheetCell struct {
	Name string // such as C2
	Row  int    // counted from 1
}

func (d Declarations) notes() (notes []string) {
	for _, row := range d.Totals {
		notes = append(notes, fmt.Sprintf("row %d left out: the workbook declares it as a table's totals", row))
	}
	return notes
}

// checkComputed returns an error if column i has uncomputed formulas below the line with the names.
func checkComputed(uncomputed map[int]SheetCell, i, firstLine int, title string) error {
	cell, found := uncomputed[i]
	if !found || cell.Row <= firstLine {
		return nil
	}
	return byTodaysRules{fmt.Errorf("%s has formulas, as in %s, that all hold 0 until they are calculated: "+
		"open the workbook in a spreadsheet program, recalculate it and save it", title, cell.Name)}
}

// typedWorkbook has the optional method of [Workbook].
type typedWorkbook interface {
	WriteTypedCSV(w io.Writer, sheet string) (numbers [][]bool, err error)
}

// openWorkbook is nil in a program that does not link a library for workbooks.
var openWorkbook func(file []byte) (Workbook, error)

// RegisterWorkbooks sets the function that opens .xlsx files. The programs tributary and worker call it. Other programs
// refuse workbooks unless they do the same, and are spared a large library.
func RegisterWorkbooks(open func(file []byte) (Workbook, error)) { openWorkbook = open }

const formatWorkbook = "Excel workbook"

// isWorkbook reports whether a file starts like an Office document.
func isWorkbook(head []byte) bool {
	return bytes.HasPrefix(head, []byte("PK\x03\x04")) &&
		slices.ContainsFunc([]string{"xl/", "[Content_Types].xml", "docProps/"}, func(s string) bool { return bytes.Contains(head, []byte(s)) })
}

// startsWorkbook reports whether a stream is a workbook that this program can read. It waits for more than one byte
// only if that byte fits.
func startsWorkbook(br *bufio.Reader) bool {
	if head, err := br.Peek(1); openWorkbook == nil || err != nil || head[0] != 'P' {
		return false
	}
	if head, _ := br.Peek(4); string(head) != "PK\x03\x04" {
		return false
	}
	head, _ := br.Peek(br.Size()) // An error comes again with the next Read.
	return isWorkbook(head)
}

// sheetChoice selects a sheet of a workbook.
type sheetChoice struct {
	name    string
	setting string // The field or flag that sets the name. It is empty where there is none.
}

// convert reads a workbook and returns the chosen sheet as a data frame of text.
func (c sheetChoice) convert(r io.Reader, rules reading.Rules) (*dataFile, error) {
	file, err := readAll(r)
	if err != nil {
		return nil, err
	}
	book, err := openWorkbook(file)
	if err != nil {
		return nil, err
	}
	sheets, err := book.Sheets(c.name != "")
	switch {
	case err != nil:
		return nil, err
	case len(sheets) == 0:
		return nil, errors.New("is a workbook without data in any visible sheet")
	case c.name != "" && !slices.Contains(sheets, c.name):
		return nil, fmt.Errorf("has no sheet %q with data: set %s to one of %s", c.name, c.setting, list(sheets, 20))
	case c.name != "":
	case len(sheets) == 1:
		c.name = sheets[0]
	case c.setting == "":
		return nil, fmt.Errorf("has several sheets with data (%s): save the right one as a file of its own", list(sheets, 20))
	default:
		return nil, fmt.Errorf("has several sheets with data (%s): name one with %s", list(sheets, 20), c.setting)
	}
	var declared Declarations
	if !rules.IgnoresDeclarations {
		if declared, err = book.Declared(c.name); err != nil {
			return nil, fmt.Errorf("sheet %q: %w", c.name, err)
		}
	}
	var text bytes.Buffer
	var numbers [][]bool
	if typed, ok := book.(typedWorkbook); ok && !rules.UntypedSheets {
		numbers, err = typed.WriteTypedCSV(&text, c.name)
	} else {
		err = book.WriteCSV(&text, c.name)
	}
	if err != nil {
		return nil, fmt.Errorf("sheet %q: %w", c.name, err)
	}
	return &dataFile{open: fromMemory(text.Bytes()), format: formatWorkbook, numbers: numbers, declared: declared}, nil
}

// addNumbers makes a reader of a sheet's text also report the values of the cells that the sheet stores as numbers.
func (t *rowReader) addNumbers(stored [][]bool) {
	widest := slices.MaxFunc(stored, func(a, b []bool) int { return len(a) - len(b) })
	t.numbers = make([]float64, len(widest)+1) // Data without labels get one more cell.
	readText := t.read
	t.read = func() ([]string, int, error) {
		row, line, err := readText()
		for i := range t.numbers {
			t.numbers[i] = math.NaN()
		}
		if err != nil || len(stored) == 0 {
			return row, line, err
		}
		for i := range min(len(row), len(stored[0])) {
			if !stored[0][i] {
				continue
			}
			x, err := strconv.ParseFloat(strings.TrimSuffix(row[i], "%"), 64)
			if err == nil && math.Abs(x) <= math.MaxFloat32 {
				t.numbers[i] = x
			}
		}
		stored = stored[1:]
		return row, line, nil
	}
}

// unused returns an error if a sheet is named for a file that is not a workbook.
func (c sheetChoice) unused() error {
	if c.name == "" {
		return nil
	}
	return fmt.Errorf("is not a workbook, so it has no sheet %q: leave out %s", c.name, c.setting)
}
