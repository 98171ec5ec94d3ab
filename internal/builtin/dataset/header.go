package dataset

import (
	"slices"
	"strconv"
	"strings"
)

// headerFilter finds the first line of a data frame where it occurs again, as in files that were concatenated.
type headerFilter struct {
	names     []string
	initials  [256]bool // The first bytes of the names that are no numbers. Most rows are dismissed by them.
	repeats   int
	reordered int // The first line that has the names in another order, or 0.
}

func newHeaderFilter(names []string) *headerFilter {
	h := &headerFilter{names: names}
	for _, name := range names {
		if _, err := strconv.ParseFloat(name, 64); err != nil && name != "" {
			h.initials[name[0]] = true
		}
	}
	return h
}

// skips reports whether a row, which has as many cells as there are names, is the first line again.
func (h *headerFilter) skips(row []string, line int) bool {
	first := row[0]
	if rest, ok := strings.CutPrefix(first, "\ufeff"); ok { // Each part may start with a byte order mark, which hides quotes from the parser.
		first = strings.Trim(rest, `"`)
	}
	if first == h.names[0] && slices.Equal(row[1:], h.names[1:]) {
		h.repeats++
		return true
	}
	if last := row[len(row)-1]; h.reordered == 0 && last != "" && h.initials[last[0]] && slices.Contains(h.names, last) && slices.Contains(h.names, first) {
		cells := append([]string{first}, row[1:]...)
		if slices.Sort(cells); slices.Equal(cells, slices.Sorted(slices.Values(h.names))) {
			h.reordered = line
		}
	}
	return false
}

// reorderedHeader is the format of the error for headerFilter.reordered.
const reorderedHeader = "line %d has the names of the columns again, in another order: join the files by name, as pandas.concat does"

// isHeader reports whether the first line has the names of the columns. The survey has neither that line nor its repetitions.
func (v *survey) isHeader(label string) bool {
	if v.repeats > 0 && v.first[v.label] != label && !v.repeatsAreHeaders() {
		return false
	}
	return v.hasWordsAsNames(label) || !v.rules.PlainHeaders && v.hasOtherNames()
}

// hasWordsAsNames reports whether the first line has a word above numbers, or only words that do not occur below.
func (v *survey) hasWordsAsNames(label string) bool {
	fresh, again := false, false
	for i, cell := range v.first {
		below, kind := v.firstCell(i)
		if kind == number || isMissing(cell) || kind == missing && below == number {
			continue
		}
		if i == v.label && cell == label || below == number {
			return true
		}
		if i != v.label { // a class may have a single example
			fresh, again = true, again || v.columns[i].levels[v.key(cell)] != nil
		}
	}
	return fresh && !again
}

// firstCell returns what column i holds below the first line, and what its first cell holds as a cell of such a column.
func (v *survey) firstCell(i int) (below, first cellKind) {
	read := v.decide(i)
	if _, ok := parseDate(v.first[i]); ok && read.numerals.Date != "" { // The first cell may be the one that tells the order.
		return number, number
	}
	if read.kind == word {
		read.numerals = v.plain
	}
	_, first = read.numerals.read(v.first[i], 64)
	return read.kind, first
}

// repeatsAreHeaders reports whether a first line that occurs again may be a header. It may also be an example that has duplicates, but
// then its class occurs in other rows, or it is as frequent as a class.
func (v *survey) repeatsAreHeaders() bool {
	features := v.features()
	if v.namesCountFromZero() && (v.unlabelled || len(features) >= 4) {
		return true
	}
	overNumbers := 0
	for _, i := range features {
		if below, first := v.firstCell(i); below == number && first == word {
			if overNumbers++; overNumbers > 1 || v.columns[i].manyLevels() { // One word among a few numbers may be a category, such as 3+.
				return true
			}
		}
	}
	if v.unlabelled {
		return 2*v.count(features, v.isMisfit) > len(features)
	}
	return v.isMisfit(v.label) && (overNumbers > 0 || 2*(1+v.repeats)*len(v.columns[v.label].levels) < v.rows)
}

// hasOtherNames reports whether the first line is a header although its names are numbers, or occur below as words.
func (v *survey) hasOtherNames() bool {
	const fewRows, enoughRows = 10, 20
	if v.rows < fewRows {
		return false
	}
	features, newClass := v.features(), v.startsWithNewClass()
	if v.namesCountFromZero() {
		fractional := v.count(features, func(i int) bool { return v.columns[i].coarse || v.columns[i].numbers == 0 })
		if newClass || len(features) >= 4 || fractional >= 2 {
			return true
		}
	}
	if below, first := v.firstCell(v.label); newClass && below == word && first == number && v.columns[v.label].numbers == 0 {
		return true
	}
	return newClass && v.rows >= enoughRows && (2*v.count(features, v.isMisfit) >= len(features) || v.namesAscendEvenly(features))
}

// startsWithNewClass reports whether the label of the first line occurs nowhere below, although the classes there have several rows each.
func (v *survey) startsWithNewClass() bool {
	const rowsOfClass = 5
	classes := len(v.columns[v.label].levels)
	return !v.unlabelled && classes > 0 && v.rows >= rowsOfClass*classes && v.isMisfit(v.label)
}

// features lists the columns other than the label.
func (v *survey) features() (columns []int) {
	for i := range v.first {
		if i != v.label {
			columns = append(columns, i)
		}
	}
	return columns
}

func (v *survey) count(columns []int, is func(i int) bool) (n int) {
	for _, i := range columns {
		if is(i) {
			n++
		}
	}
	return n
}

// isMisfit reports whether the first cell of column i is unlike all cells below: a new word or class, or a number outside their range.
func (v *survey) isMisfit(i int) bool {
	c, cell := &v.columns[i], v.first[i]
	below, first := v.firstCell(i)
	switch {
	case below == missing || first == missing:
		return false
	case below == word:
		return c.levels[v.key(cell)] == nil && (c.levels != nil || i == v.label)
	case first == word:
		return true
	}
	x, ok := v.plain.parse(cell, 64)
	return ok && c.odd == 0 && (x < c.lo || x > c.hi)
}

// namesCountFromZero reports whether the first line has the names that pandas gives to the columns of an array: 0, 1, 2 and so on. An index
// may precede them, and the label may have a name of its own.
func (v *survey) namesCountFromZero() bool {
	n := 0
	for i, cell := range v.first {
		switch _, err := strconv.ParseFloat(cell, 64); {
		case cell == strconv.Itoa(n):
			n++
		case n == 0 && isUnnamed(cell):
		case i != v.label || err == nil || !v.unlabelled && !v.isMisfit(i):
			return false
		}
	}
	return n >= 2
}

// namesAscendEvenly reports whether the first cells of three or more columns are numbers with one distance between them, such as years.
func (v *survey) namesAscendEvenly(columns []int) bool {
	var names []int
	for _, i := range columns {
		n, err := strconv.Atoi(v.first[i])
		if k := len(names); err != nil || k > 0 && n <= names[k-1] || k > 1 && n-names[k-1] != names[1]-names[0] {
			return false
		}
		names = append(names, n)
	}
	return len(names) >= 3
}
