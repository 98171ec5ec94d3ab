package dataset

import (
	"math"
	"slices"
	"strconv"
)

// ColumnType holds what a file declares about one of its columns. A [ColumnReader] may have the method
// Types() []ColumnType, with an element for each of its names.
type ColumnType struct {
	Text  bool // The cells are text, even if they look like numbers or like markers of missing cells.
	Index bool // The column is the index of a data frame.
	// Classes has the name for each number in the column, as in a ClassLabel of Hugging Face. A negative number is a
	// missing cell.
	Classes []string
}

// className returns the text of a cell in a column that has [ColumnType.Classes].
func (t *ColumnType) className(x float64) string {
	switch {
	case math.IsNaN(x) || x < 0:
		return ""
	case x < float64(len(t.Classes)) && x == math.Trunc(x):
		return t.Classes[int(x)]
	}
	return numberText(x)
}

// textSource says why the cells of a column are not interpreted as numbers.
type textSource uint8

const (
	notText      textSource = iota
	storedText              // The file stores text. It may still hold dates.
	declaredText            // data.words names the column.
)

// applyTypes marks the columns that the file declares as text or as an index. Side columns such as weights are exempt
// from text, because words there would silently be numbered.
func (v *survey) applyTypes(s *Source, types []ColumnType) {
	sides := map[int]bool{}
	for _, name := range s.Columns {
		at, _ := findColumn(v.first, name) // schema reports what is wrong
		sides[at] = true
	}
	for i, t := range types {
		if v.columns[i].storedIndex = t.Index; t.Text && !sides[i] {
			v.columns[i].text = storedText
		}
	}
}

// look makes the first pass. If the source declares columns as words, it needs their names, and so a pass before that.
func (s *Source) look(data *dataFile) (*survey, error) {
	v, err := s.lookWith(data, nil, false)
	if err != nil || len(s.Words) == 0 {
		return v, err
	}
	words, err := v.matching("data.words", s.Words)
	if err != nil {
		return nil, err
	}
	return s.lookWith(data, words, v.header)
}

// textDecision returns a decision if a column of text has a word that would be a number or a missing cell in CSV.
func (c *column) textDecision() []Decision {
	if c.text != storedText {
		return nil
	}
	for _, word := range slices.Sorted(slices.Values(names(c.levels))) {
		if _, err := strconv.ParseFloat(word, 64); err == nil || isMissing(word) {
			return []Decision{{Cell: word, As: "a word", Why: "the file stores the column as text"}}
		}
	}
	return nil
}

// hasNumbersAsText reports whether the first cells of a column that the file stores as text look like numbers.
func (c *column) hasNumbersAsText() bool {
	return c.text == storedText && slices.ContainsFunc(c.samples, func(cell string) bool {
		_, err := strconv.ParseFloat(cell, 64)
		return err == nil
	})
}

// noteText notes a cell of a column of text. Only dates and binary data are told from words there.
func (c *column) noteText(cell string, line int) {
	c.words++
	c.dates.note(cell, line)
	if cell == nestedCell {
		c.nested++
	}
}
