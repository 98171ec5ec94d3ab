package dataset

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
)

// ErrSchema is wrapped by the errors of [DecodeSchema].
var ErrSchema = errors.New("bad description of data")

// DecodeSchema reads the JSON of a [Schema]. Its memory is bounded by a small
// multiple of len(b).
func DecodeSchema(b []byte) (*Schema, error) {
	s := &Schema{}
	if err := json.Unmarshal(b, s); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSchema, err)
	}
	if err := s.Rules().Check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSchema, err)
	}
	if err := s.checkScales(); err != nil {
		return nil, err
	}
	dim := 0
	for i := range s.Columns {
		c := &s.Columns[i]
		if s.Format == "csv" && (c.At < 0 || c.At >= s.Cells || c.Features != 0) || c.Features < 0 || c.Features > maxFeatures || !(c.Min <= c.Max) {
			return nil, fmt.Errorf("%w: column %d", ErrSchema, i)
		}
		if dim += c.width(); dim > maxFeatures {
			return nil, fmt.Errorf("%w: too many features", ErrSchema)
		}
	}
	if !slices.Contains([]string{"csv", "libsvm", "images", "text"}, s.Format) || dim == 0 || (len(s.Classes) == 0) != s.Regression || s.Label.At < 0 || s.Format == "csv" && s.Label.At >= s.Cells {
		return nil, fmt.Errorf("%w: %d features, %d classes, format %q", ErrSchema, dim, len(s.Classes), s.Format)
	}
	return s, nil
}

// Row holds the line number and label of a row that [Reader.Next] has read.
type Row struct {
	Line    int    // in the file
	Class   int    // index of the row's label; -1 if it is absent or was not seen in training
	Label   string // the class as the file has it; empty if the row says none
	Missing string // the first column without a value that the model needs
	// Value is a continuous label in its own units. Class is 0 if the row has such a number.
	Value float64
}

// Reader reads rows for a model whose [Schema] it follows, one after the other:
// memory does not grow with their number. The rows may lack the label, and in a
// file with a header the columns may come in another order or among others.
type Reader struct {
	Notes []string // what was no row of the data frame

	buffer    *bufio.Reader
	next      func(x []float32) (Row, error)
	features  []feature
	enc       *encoder
	keepEmpty bool
	from      *Source // from has the settings of the file.
	isCSV     bool
	again     func() (*Reader, error) // again reads the file from its start. It is nil for a stream.
	judge     *notationJudge          // judge is nil unless the input is a data frame.
	constants *constantWatch          // constants is nil unless a site reads its file.

	last      []string        // last holds the cells of the latest row of a data frame, where they stood in training.
	separator rune            // separator is 0 unless the input is a data frame of cells.
	keys      map[string]bool // keys lists the columns that some JSON object had. It is nil for other input.
}

// NewReader returns a reader of CSV, JSON or Parquet, or of libsvm or IDX images if the model was trained on that
// format. The input may be compressed, a workbook with one sheet, or an [os.File] of a folder of parts. separator is as
// in [Source]. A record whose cells are all empty is a row, so that predictions stay beside their rows.
func (s *Schema) NewReader(r io.Reader, separator string) (*Reader, error) {
	return s.NewReaderWith(r, FileOptions{Separator: separator})
}

// NewReaderWith is like [Schema.NewReader], with all settings of the file.
func (s *Schema) NewReaderWith(r io.Reader, o FileOptions) (*Reader, error) {
	return printable(s.newReader(r, o.source(predictSettings), true))
}

func printable(out *Reader, err error) (*Reader, error) {
	if err != nil {
		return out, printableError{err}
	}
	return out, nil
}

// newReader returns a reader that skips rows without any value, as training does, unless keepEmpty is set. from has the
// settings of the file. It has exceptions only if the file is a stored job's own, whose digest must not change.
func (s *Schema) newReader(r io.Reader, from *Source, keepEmpty bool) (*Reader, error) {
	out := &Reader{features: s.features(), keepEmpty: keepEmpty, from: from}
	if again := rewinder(r); again != nil {
		out.again = func() (*Reader, error) { return s.newReader(again(), from, keepEmpty) }
	}
	source := &Source{Separator: from.Separator, Encoding: from.Encoding, names: from.settings(), Rules: s.Rules(), Label: "first"}
	source.Rules.IgnoresDeclarations, source.Rules.MixesEncodings = from.Rules.IgnoresDeclarations, from.Rules.MixesEncodings
	source.Rules.AnySparseJSON = true // Only the model's columns take memory.
	sheet := from.sheet()
	if f, ok := r.(*os.File); ok && s.Format == "csv" && sheet.name == "" && isFolder(f.Name()) {
		data, err := source.openFolder(f.Name())
		if err != nil {
			return nil, err
		}
		return out, out.whole(s, source, data)
	}
	text, err := unpack(r)
	if err != nil {
		return nil, err
	}
	g := &guard{r: text, left: maxRecord}
	out.buffer = bufio.NewReaderSize(g, headBytes)
	if s.Format == "csv" && startsWorkbook(out.buffer) {
		g.left = math.MaxInt // It has no lines, and its reader has limits of its own.
		data, err := sheet.convert(out.buffer, source.Rules)
		if err != nil {
			return nil, err
		}
		return out, out.whole(s, source, data)
	}
	if err := sheet.unused(); err != nil {
		return nil, err
	}
	switch s.Format {
	case "text":
		return nil, errors.New("the model continues text, and there are no rows to read for that")
	case "images":
		g.left = math.MaxInt
		return out, out.images(s)
	}
	if s.Format == "csv" && startsParquet(out.buffer) {
		g.left = math.MaxInt // It has no lines, and its reader has limits of its own.
		t, err := parquetRows(r, out.buffer, s.Rules())
		if err != nil {
			return nil, err
		}
		out.buffer, out.Notes = nil, t.top.notes
		return out, out.rows(s, t)
	}
	clean, err := newText(out.buffer, from.encoding())
	if err != nil {
		return nil, err
	}
	out.buffer = bufio.NewReaderSize(clean, headBytes)
	if s.Format == "libsvm" {
		g.left = math.MaxInt // it has lines, which are bounded
		out.sparse(s)
		return out, nil
	}
	_, _ = out.buffer.Peek(1) // an error comes again with the first row
	head, _ := out.buffer.Peek(out.buffer.Buffered())
	if isObjects(head) {
		out.objects(s, g)
		return out, nil
	}
	if err := notATable(head); err != nil {
		return nil, err
	}
	return out, out.openCSV(s, g)
}

// Next overwrites x, of [Schema.Dim] elements, with the next example as the
// model sees it. The error is io.EOF after the last one.
func (r *Reader) Next(x []float32) (Row, error) {
	row, err := r.next(x)
	if err != nil {
		return row, err
	}
	if r.constants != nil {
		r.constants.see(x)
	}
	scale(x, r.features)
	return row, nil
}

// AtHand reports whether more input is already available, so that Next need not wait for it.
func (r *Reader) AtHand() bool { return r.buffer == nil || r.buffer.Buffered() > 0 }

// Unknown returns the number of categorical cells read so far whose value did not occur in training. Such a cell
// matches none of the model's categories.
func (r *Reader) Unknown() int {
	if r.enc == nil {
		return 0
	}
	return r.enc.unknown
}

// Warnings names each column in which most cells so far were words that training did not have, and each column of
// percentages that had plain numbers.
func (r *Reader) Warnings() (warnings []string) {
	if r.enc == nil {
		return nil
	}
	for i, seen := range r.enc.columns {
		if c := &r.enc.schema.Columns[i]; 2*seen.unknown > seen.words {
			warnings = append(warnings, Printable(fmt.Sprintf("%s: %d of %d cells are words that training did not have, such as %.40q; it had %s",
				c.title(), seen.unknown, seen.words, seen.example, list(c.Levels, 5))))
		}
	}
	return append(warnings, r.missingPercentSigns()...)
}

// missingPercentSigns names each column of percentages that had plain numbers. pandas exports a cell of 44% as 0.44.
func (r *Reader) missingPercentSigns() (warnings []string) {
	for i, seen := range r.enc.columns {
		if seen.withoutPercent > 0 {
			warnings = append(warnings, Printable(fmt.Sprintf("%s: %d cells lack the %% that training had, so 2 is read "+
				"as 2%%: if they are fractions, multiply them by 100", r.enc.schema.Columns[i].title(), seen.withoutPercent)))
		}
	}
	return warnings
}

// cells encodes a row whose cells stand where they did in training.
func (r *Reader) cells(s *Schema, row []string, line int, x []float32) (Row, error) {
	r.last = row
	if r.judge != nil {
		if err := r.judge.settle(row, line); err != nil || r.judge.onlyLooks {
			return Row{}, err
		}
	}
	at, err := r.enc.encode(row, x)
	if err != nil {
		return Row{}, fmt.Errorf("line %d, %w", line, err)
	}
	out := Row{Line: line, Class: -1}
	out.is(row[s.Label.At], r.enc)
	if at >= 0 && !s.Filled {
		out.Missing = s.Columns[at].title()
	}
	return out, nil
}

// is notes the class that the row says it is.
func (r *Row) is(label string, enc *encoder) {
	if enc.schema.Regression {
		if x, ok := enc.number(label); ok {
			r.Class, r.Value = 0, x
		}
	}
	if c, ok := enc.class(label); ok {
		r.Class, r.Label = int(c), enc.schema.Classes[c]
	} else if !enc.lacks(label) {
		r.Label = strings.Clone(label)
	}
}

// whole reads a folder or a workbook, whose rows are all at hand. A folder's files close as their rows end.
func (r *Reader) whole(s *Schema, source *Source, data *dataFile) error {
	t, err := source.rows(data)
	if err != nil {
		return err
	}
	r.buffer, r.isCSV = nil, data.format == formatCSV
	return r.below(s, t)
}

// openCSV prepares r to read the rows of a CSV file.
func (r *Reader) openCSV(s *Schema, g *guard) error {
	t, err := newRows(r.buffer, csvOptions{separator: r.from.Separator, rules: s.Rules()})
	if err != nil {
		return err
	}
	t.guard, r.isCSV = g, true
	return r.below(s, t)
}

// below reads the rows below the titles and units of a data frame.
func (r *Reader) below(s *Schema, t *rowReader) error {
	if t.top.empty {
		t.top.units = 0 // each row has an answer
	} else {
		r.Notes = t.top.notes
	}
	return r.rows(s, t)
}

// rows reads rows of cells, of which the first may have the names.
func (r *Reader) rows(s *Schema, t *rowReader) error {
	plain := numerals{comma: t.separator != ','}
	r.enc, r.separator = s.encoder(plain, r.from.Rules), t.separator
	t.keepEmpty, t.narrows = r.keepEmpty, r.narrows(s)
	first, err := t.next()
	if err == io.EOF {
		r.next = func([]float32) (Row, error) { return Row{}, io.EOF }
		r.prependEmpty(s, t.emptyAbove)
		return nil
	}
	if err != nil {
		return err
	}
	first = slices.Clone(first)
	from, header, err := s.places(first)
	if err != nil {
		return fmt.Errorf("line %d: %w", t.line, err)
	}
	if s.Header && !header && t.named {
		return fmt.Errorf("the file has none of the columns that the model was trained on: %s", s.names())
	}
	if header = header || t.named; header && !t.named {
		t.header = newHeaderFilter(first)
	}
	if s.Header && !header { // is it a row, or a header with other names?
		for _, c := range s.Columns {
			n := c.numerals(plain)
			if _, kind := n.read(first[max(0, from[c.At])], 64); kind == word && c.Levels == nil {
				return fmt.Errorf("line %d has none of the columns that the model was trained on: %s", t.line, s.names())
			}
		}
	}
	for _, c := range append([]Column{s.Label}, s.Columns...) {
		if err := checkComputed(t.uncomputed, from[c.At], t.line, c.title()); err != nil {
			return err
		}
	}
	cells, columns, unused := make([]string, s.Cells), s.valueColumns(), s.unusedColumns(from, len(first))
	stored := r.startJudging(s, len(unused))
	r.next = func(x []float32) (Row, error) {
		row := first
		if header || row == nil {
			if row, err = t.next(); err != nil {
				return Row{}, err
			}
		}
		if first = nil; t.header != nil && t.header.reordered > 0 {
			return Row{}, fmt.Errorf(reorderedHeader, t.header.reordered)
		}
		for _, c := range columns {
			if stored[c.At] = from[c.At] >= 0 && t.spell(row, from[c.At]); stored[c.At] {
				row[from[c.At]] = c.inNotation(row[from[c.At]])
			}
		}
		for i, k := range unused {
			if r.judge != nil && k < len(row) && !isStored(t.numbers, k) {
				r.judge.seeUnused(i, row[k])
			}
		}
		for i, k := range from {
			cells[i] = ""
			if k >= 0 {
				t.spell(row, k)
				cells[i] = row[k]
			}
		}
		return r.cells(s, cells, t.line, x)
	}
	if !header {
		r.prependEmpty(s, t.emptyAbove)
	}
	return nil
}

// narrows reports whether numbers are written in ASCII before they are matched with the words of s.
func (r *Reader) narrows(s *Schema) bool {
	return !s.Rules().WideNumbersArePlain && !r.from.Rules.WideNumbersArePlain
}

// unusedColumns returns the places of a file's columns that the model does not read. from is as [Schema.places] returns it.
func (s *Schema) unusedColumns(from []int, width int) (unused []int) {
	used := map[int]bool{from[s.Label.At]: true}
	for i := range s.Columns {
		used[from[s.Columns[i].At]] = true
	}
	for k := range width {
		if !used[k] {
			unused = append(unused, k)
		}
	}
	return unused
}

// prependEmpty makes the reader return n rows without values before its other rows.
func (r *Reader) prependEmpty(s *Schema, n int) {
	others := r.next
	line := 0
	r.next = func(x []float32) (Row, error) {
		if line == n {
			return others(x)
		}
		line++
		return r.cells(s, make([]string, s.Cells), line, x)
	}
}

// names lists the columns that the model needs.
func (s *Schema) names() string {
	var names []string
	for _, c := range s.Columns {
		names = append(names, c.Name)
	}
	return list(names, 20)
}

// places says where each cell of a row as in training stands in a file whose
// first line this is, -1 if it is not there, and whether the line is a header.
func (s *Schema) places(first []string) (from []int, header bool, err error) {
	from = make([]int, s.Cells)
	for i := range from {
		from[i] = -1
	}
	if s.Header {
		names, lacks, words := unique(first), []string(nil), false
		for i := range names {
			names[i] = fold(names[i])
		}
		columns := append([]Column{s.Label}, s.Columns...)
		for _, c := range columns {
			k := findName(names, c.Name)
			if k >= 0 && names[k] != fold(c.Name) && slices.ContainsFunc(columns, func(other Column) bool { return fold(other.Name) == names[k] }) {
				k = -1 // The model has both x and X, and the file only one of them.
			}
			if from[c.At] = k; k >= 0 {
				header, words = true, words || !isDigits(c.Name)
			} else if c.At != s.Label.At {
				lacks = append(lacks, c.Name)
			}
		}
		if header = header && (words || len(lacks) == 0); header && len(lacks) > 0 { // Names that are numbers may be cells of a row.
			return nil, true, fmt.Errorf("the model needs columns that are not there: %s", list(lacks, 20))
		}
		if header {
			return from, true, nil
		}
	}
	// By position: with the label or without, or just the cells that count.
	for i := range from {
		from[i] = -1
	}
	shift := 0
	for len(first) > s.Cells && first[len(first)-1] == "" { // separators at the end of the line
		first = first[:len(first)-1]
	}
	switch len(first) {
	case s.Cells:
	case s.Cells - 1:
		shift = 1
	default:
		if len(first) != len(s.Columns) {
			return nil, false, fmt.Errorf("%d cells, and the model was trained on rows of %d with the label (%s)", len(first), s.Cells, s.Label.title())
		}
		for i, c := range s.Columns {
			from[c.At] = i
		}
		return from, false, nil
	}
	for i := range from {
		switch {
		case shift == 0 || i < s.Label.At:
			from[i] = i
		case i > s.Label.At:
			from[i] = i - shift
		}
	}
	return from, false, nil
}

// findName returns the place of a column's name among folded names, or -1. Capitals do not count if that leaves one match.
func findName(names []string, name string) int {
	name = fold(name)
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	alike := func(other string) bool { return strings.EqualFold(other, name) }
	i := slices.IndexFunc(names, alike)
	if slices.ContainsFunc(names[i+1:], alike) {
		return -1
	}
	return i
}

// objects reads JSON objects with the columns' names, one for each row.
func (r *Reader) objects(s *Schema, g *guard) {
	r.enc, r.keys = s.encoder(numerals{}, r.from.Rules), map[string]bool{}
	rows, cells := newObjects(r.buffer, g), make([]string, s.Cells)
	columns, stored := append([]Column{s.Label}, s.Columns...), r.startJudging(s, 0)
	narrows, object := r.narrows(s), map[string]string{}
	put := func(key, value string) error {
		object[key] = value
		return nil
	}
	r.next = func(x []float32) (Row, error) {
		clear(object)
		if err := rows.next(put); err != nil {
			return Row{}, err
		}
		for i := range columns {
			c := &columns[i]
			value, present := object[c.key()]
			if !present {
				keys := slices.Collect(maps.Keys(object))
				if k := findName(keys, c.key()); k >= 0 && !slices.ContainsFunc(columns, func(other Column) bool { return other.key() == keys[k] }) {
					value, present = object[keys[k]], true
				}
			}
			if present {
				r.keys[c.key()] = true
			}
			cell, isNumber := jsonCell(value)
			if narrows {
				cell = narrowNumber(cell)
			}
			if cell == nestedCell {
				return Row{}, fmt.Errorf("row %d: %q is a list or an object: want a number or a word", rows.n, c.key())
			}
			if stored[c.At] = isNumber; isNumber {
				cell = c.inNotation(cell)
			}
			cells[c.At] = cell
		}
		return r.cells(s, cells, rows.n, x)
	}
}

// inNotation writes a number that a file stores as a number so that the column reads it rightly: its point is a decimal mark, even if the
// training data had points between thousands.
func (c *Column) inNotation(number string) string {
	if c.Written != nil && c.Written.Group == "." {
		return strings.Replace(number, ".", ",", 1)
	}
	return number
}

// key is the column's name in a JSON object: the header's, or its number.
func (c *Column) key() string {
	if c.Name != "" {
		return c.Name
	}
	return strconv.Itoa(c.At + 1)
}

// sparse reads libsvm.
func (r *Reader) sparse(s *Schema) {
	lines := newSparse(r.buffer, s.Weighted)
	r.enc = s.encoder(numerals{}, r.from.Rules)
	base := 1
	if s.ZeroBased {
		base = 0
	}
	r.next = func(x []float32) (Row, error) {
		l, err := lines.next()
		if err != nil {
			return Row{}, err
		}
		row := Row{Line: l.line, Class: -1}
		row.is(s.rankedClass(l.label), r.enc)
		return row, l.put(x, base)
	}
}

// images reads a file of images in the IDX format.
func (r *Reader) images(s *Schema) error {
	head := make([]byte, 16)
	if _, err := io.ReadFull(r.buffer, head); err != nil || !bytes.Equal(head[:4], []byte{0, 0, idxBytes, 3}) {
		return errors.New("not a file of images in the IDX format, as the model was trained on")
	}
	if h, w := int(be.Uint32(head[8:])), int(be.Uint32(head[12:])); h != s.Height || w != s.Width {
		return fmt.Errorf("images of %d×%d, and the model was trained on %d×%d", h, w, s.Height, s.Width)
	}
	pixels, n := make([]byte, s.Dim()), 0
	r.next = func(x []float32) (Row, error) {
		_, err := io.ReadFull(r.buffer, pixels)
		if err == io.ErrUnexpectedEOF {
			err = errors.New("the last image is cut off")
		}
		for i, p := range pixels {
			x[i] = float32(p)
		}
		n++
		return Row{Line: n, Class: -1}, err
	}
	return nil
}
