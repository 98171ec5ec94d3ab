package dataset

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/reading"
)

const (
	maxLevels  = 64      // different words of a column
	maxClasses = 1 << 12 // of the column to predict
	maxWord    = 256     // bytes
	samples    = 5       // cells of each column that a summary shows
)

// survey holds the findings of a first pass over a data frame. They determine how each column is converted; the second pass
// reads the numbers.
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

	uncomputed   map[int]SheetCell // As in [Declarations].
	firstNumbers []float64         // The stored numbers of the first line, as in [rowReader].

	rules      reading.Rules
	unlabelled bool // The label is not from the file.
	partial    bool // As in [Source].
	part       int  // The index of the folder's part that is being read.
	repeats    int  // How often the first line occurs again. These rows are set aside until it is known whether it is a header.
}

// column holds a survey's findings for one column.
type column struct {
	name                    string
	numbers, words, missing int // as programs write them
	odd                     int // words that are numbers in a human-readable format
	nothing                 int // words that stand for nothing among numbers
	commas                  int // words that are numbers if a comma is the decimal mark
	none                    string
	word                    string // the first one that is neither
	wordLine                int
	levels                  map[string]*level // by their folded form; nil once there are more than max
	max                     int
	start                   float64
	counts                  bool // each cell is one more than the one before
	samples                 []string
	nested                  int // The cells that are lists, objects or binary data.
	huge                    int // The words that are infinite, or numbers beyond the range of a float32.
	firstHuge               string
	padded                  string // The first whole number with a leading zero, which suggests a code.
	hugeLine                int
	longText                bool // The levels were given up because of a cell of more than maxWord bytes.
	dates                   dateSurvey
	index                   *indexSurvey  // It is nil unless the column may be an index.
	stored                  []storedLevel // The levels of stored numbers that have not been spelled, in ascending order.
	text                    textSource
	hasPoints               bool // Numbers between commas have decimal points. It is set only for a site's part.
	storedIndex             bool // The file declares the column as the index of a data frame.
	amounts, alike          bool // data.numbers and data.alike name the column.
	valueRange
	spelling
}

// valueRange is the range of the numbers of a column.
type valueRange struct {
	lo, hi    float64
	coarse    bool // Some of them have more digits than a float32.
	fractions bool // Some of them are not whole.
}

func emptyRange() valueRange { return valueRange{lo: math.Inf(1), hi: math.Inf(-1)} }

// lookWith makes the first pass. If words is not nil, it marks the columns that are declared as words, and header says
// whether the first line has the names.
func (s *Source) lookWith(data *dataFile, words []bool, header bool) (*survey, error) {
	r, err := s.rows(data)
	if err != nil {
		return nil, err
	}
	defer r.close()
	v := &survey{separator: r.separator, decimal: s.Decimal, plain: numerals{comma: r.separator != ','}, rules: s.Rules, unlabelled: s.Unlabelled, partial: s.partial}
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
	if (len(row) < 2 || len(row) > maxColumns) && r.named {
		return nil, fmt.Errorf("has %d columns: want a label and 1 to %d features", len(row), maxColumns-1)
	}
	if len(row) < 2 || len(row) > maxColumns {
		return nil, fmt.Errorf("%d columns with %s between them: want a label and 1 to %d features; is data.separator right?", len(row), separatorName(r.separator), maxColumns-1)
	}
	v.firstLine = r.line
	v.firstNumbers = slices.Clone(r.numbers)
	v.columns = make([]column, len(row))
	for _, cell := range row {
		v.first = append(v.first, strings.Clone(cell))
	}
	var labelName string
	if v.label, labelName, err = labelAt(v.first, s.Label); err != nil {
		return nil, err
	}
	for i := range v.columns {
		v.columns[i] = column{levels: map[string]*level{}, max: maxLevels, counts: true, valueRange: emptyRange()}
	}
	v.applyTypes(s, r.types)
	for i, declared := range words {
		if declared {
			v.columns[i].text = declaredText
		}
	}
	for (s.Label == "" || s.Label == "last") && !v.rules.IndexIsFeature && v.label > 0 && (isStoredIndex(v.first[v.label]) || v.columns[v.label].storedIndex) {
		v.label--
	}
	v.columns[v.label].max = maxClasses
	if r.header = v.headerFilter(r); !v.rules.IndexIsFeature {
		v.watchIndexes()
	}
	rest := r.readAhead()
	defer rest.stop()
	for {
		if row, err = rest.next(); err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
		for i, declared := range words {
			if declared {
				rest.spell(row, i)
			}
		}
		v.part, v.repeats = rest.part, rest.repeats
		v.add(row, rest.numbers, rest.line)
	}
	for i := range v.columns {
		v.columns[i].spellLevels()
	}
	if r.header != nil {
		v.repeats = r.header.repeats
	}
	v.uncomputed = r.uncomputed
	v.blank, v.notes = r.blank, r.top.notes
	if v.header = r.named || header || words == nil && v.isHeader(labelName); !v.header {
		if class := v.first[v.label]; !v.rules.PlainHeaders && v.repeats == 0 && v.startsWithNewClass() {
			v.notes = append(v.notes, fmt.Sprintf("line %d is read as the only example of the class %q: if it is a header, name the label with data.label", v.firstLine, class))
		}
		for again := range 1 + v.repeats {
			v.addFirst(again > 0)
		}
		return v, nil
	}
	if r.header != nil && r.header.reordered > 0 {
		return nil, fmt.Errorf(reorderedHeader, r.header.reordered)
	}
	if v.repeats > 0 {
		v.notes = append(v.notes, fmt.Sprintf("%d repetitions of the header left out", v.repeats))
	}
	for i, name := range unique(v.first) {
		v.columns[i].name = name
	}
	return v, nil
}

// headerFilter returns the filter for repetitions of the first line, or nil if the format or the rules have none.
func (v *survey) headerFilter(r *rowReader) *headerFilter {
	if r.named || v.rules.PlainHeaders {
		return nil
	}
	return newHeaderFilter(v.first[:r.width])
}

// key is the form of a word under which all its spellings are one level.
func (v *survey) key(word string) string {
	if !v.rules.BooleansApart {
		if truth, ok := boolean(word); ok {
			return truth
		}
	}
	return fold(word)
}

// labelAt finds the column to predict: first, last, a number counted from 1 or a name in the first line. Without a word
// it is the last. It also returns label, in the file's spelling if it is a name.
func labelAt(first []string, label string) (at int, spelled string, err error) {
	switch label {
	case "", "last":
		return len(first) - 1, label, nil
	case "first":
		return 0, label, nil
	}
	if n, err := strconv.Atoi(label); err == nil && n >= 1 && n <= len(first) {
		return n - 1, label, nil
	}
	if at, err = findColumn(first, label); err != nil {
		return 0, "", fmt.Errorf("data.label: %w", err)
	}
	if at < 0 {
		return 0, "", fmt.Errorf("no column %q in the first line, which has %s", label, list(first, 20))
	}
	return at, first[at], nil
}

// add notes a row. numbers is as in [rowReader].
func (v *survey) add(row []string, numbers []float64, line int) {
	v.rows++
	gap := false
	for i, cell := range row {
		c := &v.columns[i]
		var x float64
		kind := number
		switch stored := isStored(numbers, i); {
		case stored && cell == "":
			x = numbers[i]
			c.noteStored(x, line)
		case stored && isLayout(cell) && c.noteStoredDate(numbers[i]):
			kind = word
		default:
			if stored && isLayout(cell) {
				spell(row, numbers, i)
				cell = row[i]
			}
			if len(c.samples) < samples {
				c.samples = append(c.samples, strings.Clone(cell))
			}
			x, kind = v.noteCell(c, cell, line, isStored(numbers, i))
		}
		if c.index != nil && !c.index.note(x, kind, v.repeats+v.part) {
			c.index = nil
		}
		if v.rows == 1 {
			c.start = x
		}
		c.counts = c.counts && kind == number && x == c.start+float64(v.rows-1)
		gap = gap || kind == missing
	}
	v.noteGap(gap)
}

// noteCell adds a cell that has text. The point of a stored number is no evidence on the notation of typed cells.
func (v *survey) noteCell(c *column, cell string, line int, stored bool) (x float64, kind cellKind) {
	if !stored {
		return v.note(c, cell, line)
	}
	evidence := c.marks
	x, kind = v.note(c, cell, line)
	c.marks = evidence
	return x, kind
}

// addFirst adds the first line after all others. With again it adds a duplicate of that line.
func (v *survey) addFirst(again bool) {
	v.rows++
	gap := false
	for i, cell := range v.first {
		c := &v.columns[i]
		if !again {
			c.samples = append([]string{cell}, c.samples[:min(len(c.samples), samples-1)]...)
		}
		x, kind := v.noteCell(c, cell, v.firstLine, isStored(v.firstNumbers, i))
		if c.index != nil && !c.index.note(x, kind, v.repeats) {
			c.index = nil
		}
		c.counts = c.counts && !again && kind == number && x == c.start-1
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
	if c.wordLine != 0 && c.levels != nil { // Most cells of a column of words repeat an ordinary word, which tells nothing new.
		if l := c.levels[v.key(cell)]; l != nil && l.ordinary && l.written == cell {
			l.n++
			c.words++
			c.dates.others++
			return 0, word
		}
	}
	x, ok := v.plain.parse(cell, 64)
	if c.text != notText && cell != "" {
		x, kind = 0, word
		c.noteText(cell, line)
	} else if ok = ok && math.Abs(x) <= math.MaxFloat32; ok {
		c.numbers++
		c.spread(x)
		if len(cell) > 2 && cell[0] == '0' && isDigits(cell) {
			keep(&c.padded, cell)
		}
		if v.separator != ',' || v.decimal == DecimalComma { // else a point is the decimal mark
			c.see(cell)
		} else if v.partial {
			c.hasPoints = c.hasPoints || strings.Contains(cell, ".")
		}
		kind = number
	} else if isMissing(cell) {
		c.missing++
		return 0, missing
	} else {
		c.words++
		kind = word
		c.noteWord(cell, line, &v.plain)
		if c.strangers() == 0 || c.dates.others == 0 && c.dates.dates+c.dates.times > 0 {
			v.nothing = v.nothing || isNothing(cell) || cell == noDate
		}
	}
	if c.levels == nil {
		return x, kind
	}
	c.spellLevels()
	key := cell
	if kind == word {
		key = v.key(cell)
	}
	if l := c.levels[key]; l != nil {
		l.n++
		l.mixed = l.mixed || l.written != cell
		return x, kind
	}
	most := c.max
	if c.words > 0 && !v.rules.SpellingsApart {
		most *= spellingsPerWord
	}
	if len(c.levels) >= most || len(cell) > maxWord {
		c.levels, c.longText = nil, len(cell) > maxWord
		return x, kind
	}
	cell = strings.Clone(cell)
	c.levels[strings.Clone(key)] = &level{n: 1, written: cell, line: line, ordinary: kind == word && isOrdinary(cell)}
	return x, kind
}

// isOrdinary reports whether a word is none of those that noteWord counts separately.
func isOrdinary(word string) bool {
	_, date := parseDate(word)
	return !date && word != noDate && word != nestedCell && !isNothing(word) && !isHuge(word) && !commaNumber(word)
}

// noteWord notes a cell that is no number as programs write it.
func (c *column) noteWord(cell string, line int, plain *numerals) {
	if isNothing(cell) {
		c.nothing++
		keep(&c.none, cell)
		return
	}
	c.dates.note(cell, line)
	if cell == nestedCell {
		c.nested++
	}
	if c.huge == c.words-c.nothing-1 && isHuge(cell) { // Only a column without other words needs the count.
		if c.huge++; c.huge == 1 {
			c.firstHuge, c.hugeLine = strings.Clone(cell), line
		}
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

func (c *valueRange) spread(x float64) {
	c.lo, c.hi = min(c.lo, x), max(c.hi, x)
	c.coarse = c.coarse || float64(float32(x)) != x
	c.fractions = c.fractions || x != math.Trunc(x)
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
