package dataset

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
)

// partsTable is a folder whose parts are read as one data frame. The partition columns precede the parts' own, so that the
// last column is still the default label.
type partsTable struct {
	*folder
	source    Source // It has only the settings that apply to a single part.
	separator rune
	added     []int        // The partition columns that the parts do not store themselves, as indexes into keys.
	names     []string     // The names of the parts' own columns. It is nil for CSV without a header.
	width     int          // The number of the parts' own columns.
	types     []ColumnType // The types of the parts' own columns. It is nil for CSV.
}

// openFolder returns the data frame in a folder. The first part decides the columns and their order.
func (s *Source) openFolder(dir string) (*dataFile, error) {
	f, err := listFolder(dir)
	if err != nil {
		return nil, err
	}
	p := &partsTable{folder: f, source: Source{Separator: s.Separator, Decimal: s.Decimal, Encoding: s.Encoding, names: s.settings(), Rules: s.Rules, Label: "first"}}
	if s.Label == "" || s.Label == "last" {
		p.source.Label = "last" // Separators at the ends of lines then add no column.
	}
	data, err := p.inspectFirst(s.Label)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.parts[0], err)
	}
	for _, name := range f.parts[1:] {
		if err := p.mergeTypes(name); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	for i, key := range f.keys {
		if !slices.Contains(p.names, key) {
			p.added = append(p.added, i)
			note := fmt.Sprintf("column %d is %s, from the names of the folders", len(p.added), key)
			if s.Label == "" {
				note += ": to predict it, name it in data.label"
			}
			f.notes = append(f.notes, note)
		}
	}
	return &dataFile{format: data.format, parts: p}, nil
}

// open starts to read one part.
func (p *partsTable) open(name string) (*dataFile, *rowReader, error) {
	open, err := reopen(p.path(name))
	if err != nil {
		return nil, nil, err
	}
	data, err := p.source.openDataFile(open)
	if err != nil {
		return nil, nil, err
	}
	r, err := p.source.rows(data)
	return data, r, err
}

// inspectFirst learns the columns, the separator and the presence of a header from the first part.
func (p *partsTable) inspectFirst(label string) (*dataFile, error) {
	data, r, err := p.open(p.parts[0])
	if err != nil {
		return nil, err
	}
	defer r.close()
	first, err := r.next()
	if err == io.EOF {
		return nil, errors.New("no lines: remove the part")
	}
	if err != nil {
		return nil, err
	}
	p.names, p.width, p.types, p.separator = slices.Clone(first), len(first), slices.Clone(r.types), r.separator
	p.source.Separator = string(r.separator)
	if r.named || len(first) == 1 && !isDigits(first[0]) || hasLabel(first, label) {
		return data, nil
	}
	probe := p.source
	probe.Label = "last"
	v, err := probe.look(data)
	if err == nil && !v.header {
		p.names = nil
	}
	return data, err
}

// hasLabel reports whether the first line of a part has the label's name, which makes that line a header.
func hasLabel(first []string, label string) bool {
	if label == "first" || label == "last" { // These are positions, so a cell such as "Last" proves nothing.
		return slices.Contains(first, label)
	}
	at, _ := findColumn(first, label) // The survey reports a name that fits twice.
	return at >= 0 && !isDigits(label)
}

// mergeTypes makes a column one of text if the given part stores it as text. A part whose cells are all null has no type.
func (p *partsTable) mergeTypes(name string) error {
	if p.types == nil {
		return nil
	}
	_, r, err := p.open(name)
	if err != nil {
		return err
	}
	defer r.close()
	names, err := r.next()
	for i, t := range r.types {
		if err == nil && t.Text && slices.Contains(p.names, names[i]) {
			p.types[slices.Index(p.names, names[i])].Text = true
		}
	}
	return err
}

// partsReader is one pass over all parts.
type partsReader struct {
	*partsTable
	t       *rowReader // The reader that the caller has.
	part    *rowReader // The reader of the current part, or nil between two parts.
	next    int        // The index of the next part.
	from    []int      // The place of each of the data frame's columns in the current part.
	pending []string   // The first row of the current part, if that is not a header.
	values  []string   // The cells of the partition columns.
	cells   []string
	line    int
}

// rows starts a pass. Its lines count through all parts.
func (p *partsTable) rows() *rowReader {
	width := len(p.added) + p.width
	t := &rowReader{separator: p.separator, width: width, named: p.names != nil, guard: &guard{}}
	r := &partsReader{partsTable: p, t: t, cells: make([]string, width, width+1)}
	if t.top.notes = slices.Clone(p.notes); p.types != nil {
		t.types, t.numbers = append(make([]ColumnType, len(p.added)), p.types...), slices.Repeat([]float64{math.NaN()}, width+1)
	}
	t.closer, t.read = r, r.read
	return t
}

func (r *partsReader) read() ([]string, int, error) {
	if r.line++; r.line == 1 && r.names != nil {
		for i, k := range r.added {
			r.cells[i] = r.keys[k]
		}
		copy(r.cells[len(r.added):], r.names)
		return r.cells, r.line, nil
	}
	row, err := r.nextRow()
	if err == io.EOF {
		return nil, 0, err
	}
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", r.parts[r.next-1], err)
	}
	for i, k := range r.added {
		r.cells[i] = r.values[k]
	}
	for i, k := range r.from {
		if r.cells[len(r.added)+i] = row[k]; r.t.numbers != nil {
			r.t.numbers[len(r.added)+i] = r.part.numbers[k]
		}
	}
	return r.cells, r.line, nil
}

// nextRow returns the next row of the current part, or of the next part that has one.
func (r *partsReader) nextRow() (row []string, err error) {
	for {
		switch {
		case r.pending != nil && r.part.emptyAbove > 0:
			r.part.emptyAbove--
			return make([]string, r.width), nil
		case r.pending != nil:
			row, r.pending = r.pending, nil
			return row, nil
		case r.part != nil:
			row, err = r.part.next()
		case r.next == len(r.parts):
			return nil, io.EOF
		default:
			if err = r.begin(); err == nil {
				continue
			}
		}
		if err != io.EOF {
			return row, err
		}
		_ = r.Close() // The part was only read.
	}
}

// begin opens the next part and matches its columns with the data frame's. A CSV part need not repeat the header.
func (r *partsReader) begin() (err error) {
	name := r.parts[r.next]
	r.next, r.t.part = r.next+1, r.next
	if _, r.part, err = r.open(name); err != nil {
		return err
	}
	if r.part.width > 0 && !r.part.named { // The last column may be empty in this part alone.
		r.part.width = max(r.part.width, min(r.width, r.part.top.cells))
	}
	r.part.keepEmpty = r.t.keepEmpty
	first, err := r.part.next()
	if err != nil {
		return err
	}
	if r.names != nil && !r.part.named {
		r.part.header = newHeaderFilter(slices.Clone(first))
	}
	_, r.values = partition(name)
	own, all, shared := unique(first), unique(r.names), 0
	r.from = r.from[:0]
	for i := range r.width {
		k := i
		if r.names != nil && (i >= len(own) || own[i] != all[i]) {
			k = slices.Index(own, all[i])
		}
		if r.from = append(r.from, k); r.names != nil && k >= 0 {
			shared++
		}
	}
	if len(first) == r.width && shared == r.width {
		return nil
	}
	if len(first) != r.width || r.part.named || 2*shared >= r.width {
		return fmt.Errorf("its first line has %s, which does not fit the %d columns of %s: keep the parts of one table in the folder",
			list(first, 20), r.width, r.parts[0])
	}
	for i := range r.from {
		r.from[i] = i
	}
	r.pending, r.part.header = first, nil
	return nil
}

// Close closes the current part and keeps its notes.
func (r *partsReader) Close() error {
	if r.part == nil {
		return nil
	}
	for _, note := range r.part.top.notes {
		if notes := r.t.top.notes; len(notes) < 20 && !slices.Contains(notes, note) {
			r.t.top.notes = append(notes, note)
		}
	}
	r.t.blank += r.part.blank
	r.part.close()
	r.part = nil
	return nil
}
