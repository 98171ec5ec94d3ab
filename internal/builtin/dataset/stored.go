package dataset

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// This file handles the cells that a file stores as numbers. They become text only where that is needed, because
// formatting and parsing them would take longer than all the rest.

// isStored reports whether cell i is stored as a number. numbers is as in [rowReader].
func isStored(numbers []float64, i int) bool { return numbers != nil && !math.IsNaN(numbers[i]) }

// isLayout reports whether the text of a stored cell says that it is a date; see [Cells.Layout].
func isLayout(cell string) bool { return cell == time.RFC3339 || cell == time.DateOnly }

// spell turns cell i of the last row into text if it is stored as a number, and reports whether it was a number and no date.
func (t *rowReader) spell(row []string, i int) bool { return spell(row, t.numbers, i) }

func spell(row []string, numbers []float64, i int) bool {
	if !isStored(numbers, i) {
		return false
	}
	x, isDate := numbers[i], isLayout(row[i])
	if isDate {
		row[i] = asTime(x).Format(row[i])
	} else if row[i] == "" {
		row[i] = numberText(x)
	}
	numbers[i] = math.NaN()
	return !isDate
}

// storedLevel counts the cells of a column that have one number.
type storedLevel struct {
	x       float64
	n, line int
}

// noteStored adds a cell that the file stores as a number.
func (c *column) noteStored(x float64, line int) {
	c.numbers++
	c.spread(x)
	if len(c.samples) < samples {
		c.samples = append(c.samples, numberText(x))
	}
	if c.levels == nil {
		return
	}
	if len(c.levels) > 0 { // The column has text too.
		c.addLevel(storedLevel{x, 1, line})
		return
	}
	switch i, found := slices.BinarySearchFunc(c.stored, x, func(l storedLevel, x float64) int { return cmp.Compare(l.x, x) }); {
	case found:
		c.stored[i].n++
	case len(c.stored) < c.max:
		c.stored = slices.Insert(c.stored, i, storedLevel{x, 1, line})
	default:
		c.levels, c.stored = nil, nil
	}
}

// spellLevels moves the levels of stored numbers to c.levels. Most columns give their levels up before that.
func (c *column) spellLevels() {
	for _, l := range c.stored {
		c.addLevel(l)
	}
	c.stored = nil
}

func (c *column) addLevel(l storedLevel) {
	switch text := numberText(l.x); {
	case c.levels[text] != nil:
		c.levels[text].n += l.n
	case len(c.levels) < c.max:
		c.levels[text] = &level{written: text, n: l.n, line: l.line}
	default:
		c.levels = nil
	}
}

// noteStoredDate adds a date in seconds. It returns false, and adds nothing, while the column still learns from the
// text of its cells.
func (c *column) noteStoredDate(x float64) bool {
	if c.levels != nil || c.wordLine == 0 || c.text != notText || c.dates.dates == 0 || c.dates.others > 0 {
		return false
	}
	c.words++
	c.dates.dates++
	c.dates.dayFirst.spread(x)
	c.dates.monthFirst.spread(x)
	return true
}
