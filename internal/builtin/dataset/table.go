package dataset

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"tributary/internal/base/reading"
)

// rowReader reads the rows of a data frame: lines of cells with a separator between
// them, as spreadsheets and statistics programs write them, or JSON objects.
type rowReader struct {
	read       func() (row []string, line int, err error)
	splitAtCR  func() bool // It is [csvRecords.splitAtCR], or nil.
	guard      *guard
	separator  rune
	top        top
	width      int  // cells of a row, from the first one
	blank      int  // rows without any cell filled, which are skipped
	line       int  // of the last row
	named      bool // the first row has names, whatever it looks like
	unlabelled bool // each row gets one of halves as its last cell
	rows       int
	header     *headerFilter // If it is set, repetitions of the first line are skipped.
	// numbers has the cells of the last row that the file stores as numbers, and NaN for the others. In Parquet, the text of such a
	// cell is empty until spell writes it. It is nil for formats of text.
	numbers      []float64
	storesDates  bool              // Dates may be among the numbers. Their text is then their layout.
	types        []ColumnType      // The types that the file declares. It is nil for formats of text.
	uncomputed   map[int]SheetCell // As in [Declarations].
	part         int               // The index of the folder's part that the last row came from.
	file, closer io.Closer

	narrows    bool // Numbers are written in ASCII.
	keepEmpty  bool // A record whose cells are all empty is a row.
	emptyAbove int  // The number of such records above the first row. They are rows unless that is a header.
}

// close ends a pass. Nothing was written, so there is no error to report.
func (t *rowReader) close() {
	for _, c := range []io.Closer{t.closer, t.file} {
		if c != nil {
			_ = c.Close()
		}
	}
}

const (
	headBytes  = 64 << 10 // of a text that its form is told from
	maxRecord  = 64 << 20 // bytes of one row
	maxColumns = 1 << 17  // a record of a job describes them all
)

// guard refuses a record without end, which a quote left open makes of the rest
// of a file.
type guard struct {
	r    io.Reader
	left int
}

var errEndless = fmt.Errorf("a row of more than %d MiB: is a quote left open?", maxRecord>>20)

func (g *guard) Read(p []byte) (int, error) {
	if g.left <= 0 {
		return 0, errEndless
	}
	n, err := g.r.Read(p[:min(len(p), g.left)])
	g.left -= n
	return n, err
}

// openText returns the text of a file, with its beginning in the buffer.
func openText(f io.Reader, e encodingChoice) (*bufio.Reader, *guard, error) {
	g := &guard{r: f, left: maxRecord}
	br := bufio.NewReaderSize(g, headBytes)
	if _, err := br.Peek(headBytes); err != nil && err != io.EOF {
		return nil, nil, err
	}
	text, err := newText(br, e)
	if err != nil {
		return nil, nil, err
	}
	br = bufio.NewReaderSize(text, headBytes)
	_, _ = br.Peek(headBytes) // an error comes again with the first row
	return br, g, nil
}

// csvOptions say how newRows reads a text.
type csvOptions struct {
	separator string // as in [Source]
	last      bool   // The last column is one that has a name or a cell.
	keepsCR   bool   // Only LF ends a line.
	rules     reading.Rules
}

// newRows tells the form of a text from what br has read of it, and reads on from its beginning.
func newRows(br *bufio.Reader, o csvOptions) (t *rowReader, err error) {
	t = &rowReader{}
	if o.separator != "" {
		if t.separator, err = Separator(o.separator); err != nil {
			return nil, err
		}
	}
	head, _ := br.Peek(br.Buffered())
	if separator, ok := endsLinesWithCR(head, t.separator); ok && !o.keepsCR {
		t.separator = separator
		br = bufio.NewReaderSize(&lineFeeder{r: br, separator: separator}, headBytes)
		_, _ = br.Peek(1) // This moves the head into the new buffer.
		head, _ = br.Peek(br.Buffered())
	}
	head, skip, hint := beginning(head)
	if _, err := br.Discard(skip); err != nil {
		return nil, err
	}
	if t.separator = cmp.Or(t.separator, hint); t.separator == 0 {
		t.separator = findSeparator(head)
	}
	t.top = findTop(head, t.separator, o.rules)
	if o.last {
		t.width = t.top.width
	}
	records := newCSVRecords(br, t.separator)
	t.read = records.read
	if !o.keepsCR {
		t.splitAtCR = records.splitAtCR
	}
	return t, nil
}

func newCSV(r io.Reader, separator rune) *csv.Reader {
	c := csv.NewReader(r)
	c.Comma, c.FieldsPerRecord, c.LazyQuotes, c.ReuseRecord = separator, -1, true, true
	c.TrimLeadingSpace = separator != '\t' // else empty cells would go, too
	return c
}

// beginning is a text without the first line if that tells a spreadsheet the
// separator.
func beginning(head []byte) (rest []byte, skip int, separator rune) {
	rest = head
	line, after, _ := bytes.Cut(rest, []byte("\n"))
	if hint, ok := bytes.CutPrefix(bytes.TrimRight(line, "\r"), []byte("sep=")); ok && len(hint) == 1 {
		rest, separator = after, rune(hint[0])
	}
	return rest, len(head) - len(rest), separator
}

var separatorNames = map[string]rune{"tab": '\t', "space": ' ', "comma": ',', "semicolon": ';'}

// Separator parses the CSV separator that a job file specifies: a single character, or a name such as "tab".
func Separator(s string) (rune, error) {
	if r, ok := separatorNames[s]; ok {
		return r, nil
	}
	r, n := utf8.DecodeRuneInString(s)
	if n != len(s) || r == utf8.RuneError || strings.ContainsRune("\"\r\n\x00", r) {
		return 0, fmt.Errorf("want one character between the cells, or tab, got %q", s)
	}
	return r, nil
}

// separatorName returns the name of the separator r, or r in quotes if it has none.
func separatorName(r rune) string {
	for name, x := range separatorNames {
		if x == r {
			return name
		}
	}
	return strconv.QuoteRune(r)
}

const commonSeparators = "\t;|,"

// findSeparator returns the first of tab, semicolon, bar and comma that cuts all
// of the first lines into as many cells. The comma comes last: it may be a
// decimal one. If none does, there may be lines above the data frame.
func findSeparator(head []byte) rune {
	const lines = 10
	for _, above := range []int{0, maxTop} {
		for _, sep := range commonSeparators {
			rows := headRows(head, sep, lines+above)
			for above > 0 && len(rows) > 2 && len(rows[0]) != len(rows[len(rows)-1]) {
				rows = rows[1:]
			}
			same := len(rows) > 0 && len(rows[0]) > 1
			for _, row := range rows {
				same = same && (len(row) == len(rows[0]) || filled(row) == 0)
			}
			if same {
				return sep
			}
		}
	}
	return ','
}

// headRows cuts up to most rows from the beginning of a text; the last one may be
// cut off and is left out.
func headRows(head []byte, separator rune, most int) (rows [][]string) {
	r := newCSV(bytes.NewReader(head), separator)
	r.ReuseRecord = false
	for len(rows) <= most {
		row, err := r.Read()
		if err != nil {
			break
		}
		rows = append(rows, row)
	}
	if len(rows) > 1 {
		rows = rows[:len(rows)-1]
	}
	return rows
}

func filled(row []string) (n int) {
	for _, cell := range row {
		if strings.TrimSpace(cell) != "" {
			n++
		}
	}
	return n
}

// next returns the cells of the next row, without spaces around them. They are
// valid until it is called again. Rows of empty cells, which spreadsheets leave
// at the end, are skipped unless keepEmpty is set.
func (t *rowReader) next() ([]string, error) {
	for {
		t.guard.left = maxRecord
		row, line, err := t.read()
		if err == io.EOF {
			return nil, err
		}
		if err != nil && (t.named || t.closer != nil || errors.Is(err, ErrEncoding)) { // These errors say where they are.
			return nil, err
		}
		if err != nil {
			return nil, fmt.Errorf("after line %d: %w", t.line, err)
		}
		t.line = line
		if t.top.skips() {
			continue
		}
		some := slices.ContainsFunc(t.numbers, func(x float64) bool { return !math.IsNaN(x) })
		for i, cell := range row {
			if cell == "" {
				continue
			}
			if isVisibleASCII(cell[0]) && isVisibleASCII(cell[len(cell)-1]) { // Most cells need no change.
				some = true
				continue
			}
			if row[i] = strings.TrimSpace(cell); t.narrows {
				row[i] = narrowNumber(row[i])
			}
			some = some || row[i] != ""
		}
		if !some && t.keepEmpty && (len(row) > 1 || t.width == 1) {
			if t.rows > 0 {
				return make([]string, t.width), nil
			}
			t.emptyAbove++
		}
		if !some {
			t.blank++
			continue
		}
		if t.width == 0 {
			t.width = len(row)
		}
		if len(row) > t.width && filled(row[t.width:]) == 0 { // separators at the end of the line
			row = row[:t.width]
		}
		if len(row) != t.width && t.splitAtCR != nil && t.splitAtCR() {
			continue
		}
		if len(row) != t.width {
			return nil, fmt.Errorf("line %d has %d cells, the first one %d%s", t.line, len(row), t.width, openQuote(row))
		}
		if t.header != nil && t.header.skips(row, line) {
			continue
		}
		if t.rows++; t.unlabelled {
			row = append(row, halves[t.rows%2])
		}
		return row, nil
	}
}

func isVisibleASCII(c byte) bool { return c > ' ' && c < utf8.RuneSelf }

// openQuote names the likely cause if a row with the wrong number of cells spans several lines.
func openQuote(row []string) string {
	if slices.ContainsFunc(row, func(cell string) bool { return strings.Contains(cell, "\n") }) {
		return ": a cell continues in the next lines; is a quote left open?"
	}
	return ""
}
