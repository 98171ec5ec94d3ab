package dataset

import (
	"fmt"
	"slices"
	"strings"

	"tributary/internal/base/reading"
)

// maxTop is how many lines there may be above a data frame.
const maxTop = 20

// enough is how many rows tell that a word is not one of their column's.
const enough = 5

// top describes the lines around a data frame's header that are not data: titles and comments above it, and units below it.
type top struct {
	above int  // rows to skip
	units int  // row to skip, counted from 1 as all rows; 0: none
	empty bool // the units are nothing but dashes, as a row without values may be
	width int  // cells of a row, without empty ones at the end of all; 0: as the first has

	cells int // cells of the first row, with empty ones

	row   int      // that was read last
	notes []string // what was skipped
}

// skips reports whether the next row is none of the data frame.
func (t *top) skips() bool {
	t.row++
	return t.row <= t.above || t.row == t.units
}

// findTop looks at the first rows of a text. What is certain to be the first row of
// a data frame, or its names, stays.
func findTop(head []byte, separator rune, rules reading.Rules) (t top) {
	all := headRows(head, separator, maxTop+10)
	var rows []headRow
	for i, cells := range all {
		for k, cell := range cells {
			cells[k] = strings.TrimSpace(cell)
		}
		if filled(cells) > 0 {
			rows = append(rows, headRow{cells: cells, at: i + 1})
		}
	}
	if len(rows) < 2 {
		return t
	}
	plain := &numerals{comma: separator != ','}
	if !rules.MissesUnnamedIndex {
		markUnnamedIndex(rows, plain)
	}
	for len(rows) > 2 && !rows[0].indexed && rows[0].isAbove(rows[1:], plain) {
		t.above = rows[0].at
		t.notes = append(t.notes, fmt.Sprintf("line above the names left out: %.60s", strings.TrimSpace(strings.Join(rows[0].cells, " "))))
		rows = rows[1:]
	}
	if len(rows) > 2 && rows[1].isUnits(rows[0], rows[2:], plain) {
		t.units = rows[1].at
		t.empty = !slices.ContainsFunc(rows[1].cells[rows[0].unnamed():], func(cell string) bool { return cell != "" && !isNothing(cell) })
		t.notes = append(t.notes, fmt.Sprintf("units below the names left out: %.60s", strings.Join(rows[1].cells, " ")))
	}
	t.width, t.cells = len(rows[0].cells), len(rows[0].cells)
	for t.width > 1 && !slices.ContainsFunc(rows, func(r headRow) bool { return len(r.cells) >= t.width && r.cells[t.width-1] != "" }) {
		t.width--
	}
	return t
}

// headRow is one of the first rows of a text, with its place among all.
type headRow struct {
	cells   []string
	at      int
	indexed bool // The row has the names, and its first cell is empty because that column is an index.
}

// unnamed returns the number of the row's leading cells that are empty because they stand over an index.
func (r headRow) unnamed() int {
	if r.indexed {
		return 1
	}
	return 0
}

// markUnnamedIndex marks the names of a data frame as R and pandas write them, with an empty cell over the index.
func markUnnamedIndex(rows []headRow, plain *numerals) {
	width := extent(rows[len(rows)-1].cells)
	at := slices.IndexFunc(rows, func(r headRow) bool { return filled(r.cells) >= max(2, width-1) })
	if at < 0 || len(rows) < at+3 || rows[at].cells[0] != "" {
		return
	}
	names, below := rows[at], rows[at+1:]
	names.indexed = true
	corner := below[0].cells[0] // Any other word there names the column, and then the row above has names of groups.
	unnamed := holds(corner, plain) != word || strings.HasPrefix(strings.ToLower(corner), "unit")
	if unnamed && below[0].isUnits(names, below[1:], plain) {
		below = below[1:]
	}
	table := append([]headRow{names}, below...)
	rows[at].indexed = overNumbers(table, plain) || isNumbers(below, 0, plain) && areNames(table)
}

// isAbove reports whether a row stands above the data frame that begins with the next one:
// a title, a comment, a fact of its own or names of groups.
func (r headRow) isAbove(below []headRow, plain *numerals) bool {
	width := 0
	for _, b := range below[len(below)/2:] {
		width = max(width, extent(b.cells))
	}
	some, comment := filled(r.cells), strings.HasPrefix(r.cells[0], "#") || strings.HasPrefix(r.cells[0], "%") || strings.HasPrefix(r.cells[0], "//")
	if len(r.cells) < width && (comment || some == 1 || some == 2 && width > 3) {
		return true
	}
	if some >= width && !strings.HasPrefix(r.cells[0], "# ") {
		return false // names, perhaps with units below
	}
	if slices.ContainsFunc(below, func(b headRow) bool { return b.indexed }) {
		return true
	}
	next := filled(below[0].cells)
	return len(below) >= enough && next == width && next >= some && overNumbers(below, plain) || some == 1 && next == width && next > 2 && areNames(below)
}

// extent is the length of a row without empty cells at its end.
func extent(cells []string) int {
	for i := len(cells) - 1; i >= 0; i-- {
		if cells[i] != "" {
			return i + 1
		}
	}
	return 0
}

// areNames reports whether the first row has names over words: nothing in it comes
// again, and in every column something else does.
func areNames(rows []headRow) bool {
	for i, name := range rows[0].cells {
		if i < rows[0].unnamed() {
			continue
		}
		seen, again := map[string]bool{name: true}, false
		for _, r := range rows[1:] {
			if i >= len(r.cells) || r.cells[i] == name {
				return false
			}
			again = again || seen[r.cells[i]]
			seen[r.cells[i]] = true
		}
		if !again {
			return false
		}
	}
	return true
}

// overNumbers reports whether the first row has a word over numbers, and no number.
func overNumbers(rows []headRow, plain *numerals) bool {
	over := false
	for i, cell := range rows[0].cells {
		switch holds(cell, plain) {
		case number:
			return false
		case word:
			over = over || isNumbers(rows[1:], i, plain)
		}
	}
	return over
}

// holds says what a cell holds if the column is one of numbers.
func holds(cell string, plain *numerals) cellKind {
	_, kind := plain.read(cell, 64)
	if kind == word {
		if _, ok := (&spelling{}).seeOdd(cell, plain); ok {
			return number
		}
	}
	return kind
}

// isNumbers reports whether column i of the rows has numbers and nothing else.
func isNumbers(rows []headRow, i int, plain *numerals) bool {
	some := false
	for _, r := range rows {
		if i >= len(r.cells) {
			return false
		}
		switch holds(r.cells[i], plain) {
		case word:
			return false
		case number:
			some = true
		}
	}
	return some
}

// isUnits reports whether a row has the units of the columns: no number, something
// over numbers, and nothing that comes again below.
func (r headRow) isUnits(names headRow, below []headRow, plain *numerals) bool {
	over := false
	for i, cell := range r.cells {
		if i < names.unnamed() { // The row of units may have an index too.
			continue
		}
		if holds(cell, plain) == number || i >= len(names.cells) || cell != "" && isMissing(cell) {
			return false
		}
		if cell == "" {
			continue
		}
		if isNumbers(below, i, plain) {
			if holds(names.cells[i], plain) != word || !isNothing(cell) && !looksLikeUnit(cell) {
				return false
			}
			over = true
		} else if !isNothing(cell) && (len(below) < enough || slices.ContainsFunc(below, func(b headRow) bool { return i < len(b.cells) && b.cells[i] == cell })) {
			return false
		}
	}
	return over
}

func looksLikeUnit(cell string) bool {
	cell = strings.Trim(cell, "[]()")
	return isUnit(cell) || isCurrency(cell)
}
