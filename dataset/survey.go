package dataset

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

const (
	maxLevels  = 64      // different words of a column
	maxClasses = 1 << 12 // of the column to predict
	maxWord    = 256     // bytes
	samples    = 5       // cells of each column that a summary shows
)

// survey is what a first pass over a table finds in it. From it follows what
// becomes of each column; the second pass reads the numbers.
type survey struct {
	separator rune
	decimal   string   // as in [Source]
	plain     numerals // reads numbers as programs write them
	first     []string // cells of the first line
	firstLine int
	header    bool // the first line has the names
	columns   []column
	label     int // index of the column to predict
	rows      int // without the header and blank ones
	blank     int
	gaps      int      // rows that lack a cell
	perhaps   int      // rows that do if a word like None is no word
	nothing   bool     // the row that is being noted is one of them
	notes     []string // what of the text is no row, or was converted
}

// column is what a survey finds in one column.
type column struct {
	name                    string
	numbers, words, missing int // as programs write them
	odd                     int // words that are numbers as people write them
	nothing                 int // words that stand for nothing among numbers
	commas                  int // words that are numbers if a comma is the decimal mark
	none                    string
	word                    string // the first one that is neither
	wordLine                int
	levels                  map[string]*level // by their folded form; nil once there are more than max
	max                     int
	lo, hi                  float64 // of the numbers
	coarse                  bool    // some of them have more digits than a float32
	start                   float64
	counts                  bool // each cell is one more than the one before
	samples                 []string
	spelling
}

// look makes the first pass.
func (s *Source) look(open opener, keys []string) (*survey, error) {
	f, err := open()
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	r, err := s.rows(f, keys)
	if err != nil {
		return nil, err
	}
	v := &survey{separator: r.separator, decimal: s.Decimal, plain: numerals{comma: r.separator != ','}}
	switch s.Decimal {
	case DecimalComma:
		v.plain.Comma = true
	case DecimalPoint:
		v.plain.comma = false
	}
	row, err := r.next()
	if err == io.EOF {
		return nil, errors.New("no lines")
	}
	if err != nil {
		return nil, err
	}
	if len(row) < 2 || len(row) > maxColumns {
		return nil, fmt.Errorf("%d columns with %s between them: want a label and 1 to %d features; is data.separator right?", len(row), separatorName(r.separator), maxColumns-1)
	}
	v.firstLine = r.line
	v.columns = make([]column, len(row))
	for _, cell := range row {
		v.first = append(v.first, strings.Clone(cell))
	}
	if v.label, err = labelAt(v.first, s.Label); err != nil {
		return nil, err
	}
	for i := range v.columns {
		v.columns[i] = column{levels: map[string]*level{}, max: maxLevels, counts: true, lo: math.Inf(1), hi: math.Inf(-1)}
	}
	v.columns[v.label].max = maxClasses
	for {
		if row, err = r.next(); err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
		v.add(row, r.line)
	}
	v.blank, v.notes = r.blank, r.notes()
	if v.header = r.named || v.isHeader(s.Label); !v.header {
		v.addFirst()
		return v, nil
	}
	for i, name := range unique(v.first) {
		v.columns[i].name = name
	}
	return v, nil
}

// labelAt finds the column to predict: first, last, a number
// counted from 1 or a name in the first line. Without a word it is the last.
func labelAt(first []string, label string) (int, error) {
	switch label {
	case "", "last":
		return len(first) - 1, nil
	case "first":
		return 0, nil
	}
	if n, err := strconv.Atoi(label); err == nil && n >= 1 && n <= len(first) {
		return n - 1, nil
	}
	if i := slices.Index(first, label); i >= 0 {
		return i, nil
	}
	return 0, fmt.Errorf("no column %q in the first line, which has %s", label, list(first, 20))
}

// list names up to most things.
func list(names []string, most int) string {
	more := ""
	if len(names) > most {
		more = fmt.Sprintf(" and %d more", len(names)-most)
		names = names[:most]
	}
	return strings.Join(names, ", ") + more
}

func (v *survey) add(row []string, line int) {
	v.rows++
	gap := false
	for i, cell := range row {
		c := &v.columns[i]
		if len(c.samples) < samples {
			c.samples = append(c.samples, strings.Clone(cell))
		}
		x, kind := v.note(c, cell, line)
		if v.rows == 1 {
			c.start = x
		}
		c.counts = c.counts && kind == number && x == c.start+float64(v.rows-1)
		gap = gap || kind == missing
	}
	v.noteGap(gap)
}

// addFirst adds the first line after all others.
func (v *survey) addFirst() {
	v.rows++
	gap := false
	for i, cell := range v.first {
		c := &v.columns[i]
		c.samples = append([]string{cell}, c.samples[:min(len(c.samples), samples-1)]...)
		x, kind := v.note(c, cell, v.firstLine)
		c.counts = c.counts && kind == number && x == c.start-1
		gap = gap || kind == missing
	}
	v.noteGap(gap)
}

// noteGap counts the row that was noted last if it lacks a cell, or does if a word
// in it stands for nothing.
func (v *survey) noteGap(gap bool) {
	if gap {
		v.gaps++
	} else if v.nothing {
		v.perhaps++
	}
	v.nothing = false
}

// note adds a cell to what is known of its column.
func (v *survey) note(c *column, cell string, line int) (x float64, kind cellKind) {
	x, ok := v.plain.parse(cell, 64)
	if ok = ok && math.Abs(x) <= math.MaxFloat32; ok {
		c.numbers++
		c.spread(x)
		if v.separator != ',' || v.decimal == DecimalComma { // else a point is the decimal mark
			c.see(cell)
		}
		kind = number
	} else if isMissing(cell) {
		c.missing++
		return 0, missing
	} else {
		c.words++
		kind = word
		c.noteWord(cell, line, &v.plain)
		v.nothing = v.nothing || c.strangers() == 0 && isNothing(cell)
	}
	if c.levels == nil {
		return x, kind
	}
	key := cell
	if kind == word {
		key = fold(cell)
	}
	if l := c.levels[key]; l != nil {
		l.n++
		l.mixed = l.mixed || l.written != cell
		return x, kind
	}
	if len(c.levels) >= c.max || len(cell) > maxWord {
		c.levels = nil
		return x, kind
	}
	cell = strings.Clone(cell)
	if kind == number || isASCII(cell) {
		key = cell
	}
	c.levels[key] = &level{n: 1, written: cell, line: line}
	return x, kind
}

// noteWord notes a cell that is no number as programs write it.
func (c *column) noteWord(cell string, line int, plain *numerals) {
	if isNothing(cell) {
		c.nothing++
		keep(&c.none, cell)
		return
	}
	if commaNumber(cell) {
		c.commas++
	}
	if c.wordLine == 0 { // else the column is one of words
		if value, ok := c.seeOdd(cell, plain); ok {
			c.odd++
			c.spread(value)
			return
		}
		c.word, c.wordLine = strings.Clone(cell[:min(len(cell), maxWord)]), line
	}
}

func (c *column) spread(x float64) {
	c.lo, c.hi = min(c.lo, x), max(c.hi, x)
	c.coarse = c.coarse || float64(float32(x)) != x
}

// isHeader reports whether the first line has names: a word above numbers is one,
// and words are that stand nowhere below.
func (v *survey) isHeader(label string) bool {
	fresh, again := false, false
	for i, cell := range v.first {
		below := v.decide(i)
		if below.kind == word {
			below.numerals = v.plain
		}
		if _, kind := below.numerals.read(cell, 64); kind == number || isMissing(cell) || kind == missing && below.kind == number {
			continue
		}
		if i == v.label && cell == label || below.kind == number {
			return true
		}
		if i != v.label { // a class may have a single example
			fresh, again = true, again || v.columns[i].levels[fold(cell)] != nil
		}
	}
	return fresh && !again
}

// unique makes the second of two equal names "name.1", and so on.
func unique(names []string) []string {
	out, seen := slices.Clone(names), map[string]int{}
	for i, name := range names {
		if n := seen[name]; n > 0 && name != "" {
			out[i] = fmt.Sprintf("%s.%d", name, n)
		}
		seen[name]++
	}
	return out
}

// title is how messages name column i.
func (v *survey) title(i int) string {
	if name := v.columns[i].name; name != "" {
		return name
	}
	return fmt.Sprintf("column %d", i+1)
}
