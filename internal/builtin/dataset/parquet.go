package dataset

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math"
	"os"
	"strconv"

	"tributary/internal/base/reading"
)

// ColumnReader reads a data frame that is stored by columns, a batch of rows at a time.
type ColumnReader interface {
	// Names returns the names of the columns.
	Names() []string
	// Notes describes what the file has and the reader leaves out.
	Notes() []string
	// Next returns the next rows of each column, which are valid until the next call. The error is io.EOF after the last row.
	Next() (rows int, columns []Cells, err error)
	Close() error
}

// Cells are consecutive cells of one column: numbers or text. If both are nil, the column has lists, records or binary data.
type Cells struct {
	Numbers []float64 // A missing cell is NaN.
	Text    []string  // A missing cell is empty. The others are written as in a CSV file.
	// Layout is [time.RFC3339] or [time.DateOnly] if Numbers has dates. Those are whole seconds since 1970 in UTC, in years
	// of four digits.
	Layout string
}

// openParquet is nil in a program that does not link the Parquet library.
var openParquet func(file io.ReaderAt, size int64) (ColumnReader, error)

// RegisterParquet sets the function that opens Parquet files. Package tributary/internal/builtin/dataset/parquet calls it when it is imported. It is a
// package of its own because its library is large.
func RegisterParquet(open func(file io.ReaderAt, size int64) (ColumnReader, error)) {
	openParquet = open
}

// isParquet reports whether a file starts like Parquet. The magic bytes alone may be the name of a column, but binary data follow them.
func isParquet(head []byte) bool {
	return len(head) > 4 && string(head[:4]) == "PAR1" && head[4] < ' ' && bytes.IndexByte([]byte("\t\r\n"), head[4]) < 0
}

// startsParquet is isParquet for a stream. It waits for more than one byte only if that byte fits.
func startsParquet(br *bufio.Reader) bool {
	if head, err := br.Peek(1); err != nil || head[0] != 'P' {
		return false
	}
	head, _ := br.Peek(5) // An error comes again with the next Read.
	return isParquet(head)
}

// parquetRows reads the rows of a Parquet file, whose directory is at its end. If source is a plain file, it is read in place. Otherwise
// content, which comes from a pipe or through gzip, is read into memory.
func parquetRows(source any, content io.Reader, rules reading.Rules) (*rowReader, error) {
	if openParquet == nil {
		return nil, errors.New(`is a Parquet file, and this program does not link the reader: import _ "tributary/internal/builtin/dataset/parquet"`)
	}
	file, size, err := randomAccess(source, content)
	if err != nil {
		return nil, err
	}
	columns, err := openParquet(file, size)
	if err != nil {
		return nil, err
	}
	return columnRows(columns, rules), nil
}

func randomAccess(source any, content io.Reader) (io.ReaderAt, int64, error) {
	if f, ok := source.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && startsParquet(bufio.NewReader(io.NewSectionReader(f, 0, 8))) {
			return f, info.Size(), nil
		}
	}
	b, err := readAll(content)
	return bytes.NewReader(b), int64(len(b)), err
}

// columnRows turns batches of columns into rows. Numbers stay numbers: formatting and parsing them would take longer than all the rest.
func columnRows(r ColumnReader, rules reading.Rules) *rowReader {
	names := r.Names()
	cells := make([]string, len(names), len(names)+1) // Data without labels get one more cell.
	t := &rowReader{separator: ',', width: len(names), named: true, guard: &guard{}, closer: r, numbers: make([]float64, len(names)+1)}
	t.top.notes, t.types = r.Notes(), make([]ColumnType, len(names))
	if typed, ok := r.(interface{ Types() []ColumnType }); ok && !rules.IgnoresTypes {
		t.types = typed.Types()
	}
	for i := range t.numbers {
		t.numbers[i] = math.NaN()
	}
	var batch []Cells
	row, rows, line := 0, 0, -1
	t.read = func() (_ []string, _ int, err error) {
		if line++; line == 0 {
			copy(cells, names)
			return cells, 0, nil
		}
		for row++; row >= rows; row = 0 {
			if rows, batch, err = r.Next(); err != nil {
				return nil, 0, err
			}
		}
		for i := range batch {
			cell, x := "", math.NaN()
			switch c := &batch[i]; {
			case c.Text != nil:
				cell = c.Text[row]
			case c.Numbers == nil:
				cell = nestedCell
			case c.Layout != "" && math.IsNaN(c.Numbers[row]):
			case c.Layout != "" && t.storesDates:
				cell, x = c.Layout, c.Numbers[row]
			case c.Layout != "":
				cell = asTime(c.Numbers[row]).Format(c.Layout)
			case t.types[i].Classes != nil:
				cell = t.types[i].className(c.Numbers[row])
			case math.Abs(c.Numbers[row]) > math.MaxFloat32:
				cell = strconv.FormatFloat(c.Numbers[row], 'g', -1, 64)
			default:
				x = c.Numbers[row]
			}
			cells[i], t.numbers[i] = cell, x
		}
		return cells, line, nil
	}
	return t
}

// numberText writes a number as a CSV file would have it.
func numberText(x float64) string {
	switch {
	case x == math.Trunc(x) && math.Abs(x) <= 1<<53 && (x != 0 || !math.Signbit(x)):
		return strconv.FormatInt(int64(x), 10)
	case float64(float32(x)) == x:
		return strconv.FormatFloat(x, 'g', -1, 32)
	}
	return strconv.FormatFloat(x, 'g', -1, 64)
}

// narrowed rounds a number to the float32 that its text in a CSV file gives. The two differ only if the number lies exactly between two
// float32 values, because its shortest text lies on one side.
func narrowed(x float64) float32 {
	const smallestNormal = 0x1p-126
	if isBetweenFloat32s(x) || x != 0 && math.Abs(x) < smallestNormal {
		x, _ = strconv.ParseFloat(strconv.FormatFloat(x, 'g', -1, 64), 32) // The number is within the range of a float32.
	}
	return float32(x)
}
