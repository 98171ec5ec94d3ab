package dataset

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"io"
)

// A CSV file may end its lines with CR, LF and CRLF in any mixture. But a file whose lines end with LF may also have a CR
// in a cell without quotes. So a CR ends a line only if the rows fit better that way: from the start of the file if its
// first rows show it, or else from the first row that has the wrong number of cells.

// hasBareCR reports whether text has a CR that is followed by another byte than LF.
func hasBareCR(text []byte) bool {
	for {
		i := bytes.IndexByte(text, '\r')
		if i < 0 || i == len(text)-1 {
			return false
		}
		if text[i+1] != '\n' {
			return true
		}
		text = text[i+2:]
	}
}

// endsLinesWithCR reports whether the start of a CSV text is more like a table if a CR outside quotes ends a line. If so,
// it also returns that table's separator. given is the separator that the user has set, or 0.
func endsLinesWithCR(head []byte, given rune) (separator rune, ok bool) {
	if !hasBareCR(head) {
		return 0, false
	}
	separatorOf := func(text []byte) rune {
		rest, _, hint := beginning(text)
		return cmp.Or(given, hint, findSeparator(rest))
	}
	separator = separatorOf(withLineFeeds(head, given))
	return separator, regularity(withLineFeeds(head, separator), separator) > regularity(head, separatorOf(head))
}

// regularity returns the number of rows that have the most common number of cells, less the number of other rows. Rows
// of one cell count as the common ones only if there are no others.
func regularity(text []byte, separator rune) int {
	rows, common, byWidth := 0, 0, map[int]int{}
	for r := newCSV(bytes.NewReader(text), separator); ; {
		row, err := r.Read()
		if err != nil {
			break
		}
		if filled(row) == 0 {
			continue
		}
		rows++
		byWidth[len(row)]++
		if len(row) > 1 {
			common = max(common, byWidth[len(row)])
		}
	}
	return 2*cmp.Or(common, rows) - rows
}

// withLineFeeds returns a copy of a CSV text in which LF ends all lines.
func withLineFeeds(text []byte, separator rune) []byte {
	l := &lineFeeder{separator: separator}
	return l.convert(bytes.Clone(text))
}

// quoteState says where a byte of a CSV text stands.
type quoteState uint8

const (
	atCellStart quoteState = iota
	inPlainCell
	inQuotes
	afterQuote // The previous byte was a quote inside quotes, which may close the cell.
)

// lineFeeder reads a CSV text, and replaces each CR and CRLF outside quotes by LF. It treats quotes as [newCSV] does.
type lineFeeder struct {
	r         io.Reader
	separator rune // 0 stands for all separators that findSeparator tries.
	state     quoteState
	afterCR   bool // The previous byte was a CR that has ended a line.
}

func (l *lineFeeder) Read(p []byte) (int, error) {
	n, err := l.r.Read(p)
	return len(l.convert(p[:n])), err
}

// convert converts the next piece of the text in place.
func (l *lineFeeder) convert(piece []byte) []byte {
	separators := []byte(commonSeparators)
	if l.separator != 0 {
		encoded := []byte(string(l.separator))
		separators = encoded[len(encoded)-1:]
	}
	out := piece[:0]
	for _, c := range piece {
		repeated := l.afterCR && c == '\n'
		l.afterCR = c == '\r' && l.state != inQuotes
		if l.afterCR {
			c = '\n'
		}
		if !repeated {
			out = append(out, c)
		}
		l.state = l.next(c, c == '\n' || bytes.IndexByte(separators, c) >= 0)
	}
	return out
}

// next returns the state after the byte c. endsCell says whether c ends a cell unless it stands in quotes.
func (l *lineFeeder) next(c byte, endsCell bool) quoteState {
	switch {
	case l.state == inQuotes && c == '"':
		return afterQuote
	case l.state == inQuotes:
		return inQuotes
	case endsCell:
		return atCellStart
	case l.state == afterQuote, l.state == atCellStart && c == '"':
		return inQuotes
	case l.state == atCellStart && (c == ' ' || c == '\t') && l.separator != '\t':
		return atCellStart
	}
	return inPlainCell
}

// csvRecords reads the records of a CSV text. It keeps the text of the latest record, so that it can read that record
// again with CR as a line end.
type csvRecords struct {
	parser *csv.Reader
	source io.Reader
	crEnds bool // A CR ends a line, so no text is kept.

	text   bytes.Buffer // What the parser has read, from the start of the latest record.
	offset int64        // The position of text in the source.
	lines  int          // The lines before text.
	above  int          // The lines before the parser's first one.
}

func newCSVRecords(source io.Reader, separator rune) *csvRecords {
	r := &csvRecords{source: source}
	r.parser = newCSV(io.TeeReader(source, &r.text), separator)
	return r
}

// read returns the next record and the number of its first line.
func (r *csvRecords) read() ([]string, int, error) {
	if !r.crEnds {
		done := r.text.Next(int(r.parser.InputOffset() - r.offset))
		r.offset += int64(len(done))
		r.lines += bytes.Count(done, []byte("\n"))
	}
	row, err := r.parser.Read()
	if err != nil {
		return nil, 0, err
	}
	line, _ := r.parser.FieldPos(0)
	return row, r.above + line, nil
}

// splitAtCR goes back to the start of the latest record if that has a bare CR, and lets a CR end a line from there on.
// It reports whether it went back.
func (r *csvRecords) splitAtCR() bool {
	if r.crEnds || !hasBareCR(r.text.Bytes()[:r.parser.InputOffset()-r.offset]) {
		return false
	}
	separator := r.parser.Comma
	r.parser = newCSV(&lineFeeder{r: io.MultiReader(&r.text, r.source), separator: separator}, separator)
	r.crEnds, r.above = true, r.lines
	return true
}
