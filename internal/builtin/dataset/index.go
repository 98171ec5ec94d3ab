package dataset

import (
	"math"
	"slices"
	"strings"
)

// isUnnamed reports whether a name is empty, or is the one that pandas gives to a column without a name.
func isUnnamed(name string) bool { return name == "" || strings.HasPrefix(name, "Unnamed: ") }

// isStoredIndex reports whether a name is the one that Arrow gives to the index of a data frame. Data sets that were made from such a frame
// keep it as their last column.
func isStoredIndex(name string) bool {
	return strings.HasPrefix(name, "__index_level_") && strings.HasSuffix(name, "__")
}

// indexSurvey finds out whether a leading column without a name is the index of a data frame.
type indexSurvey struct {
	values     []float64 // The integers since the last repeated header.
	part       int       // How often the header had been repeated when they began.
	duplicates bool      // An earlier part has an integer twice.
	rows       int
	steps      int // The cells that are one more than the cell before.
}

// watchIndexes starts a survey of each column that may be an index: the leading ones without a name, or the first of a data frame without a header.
func (v *survey) watchIndexes() {
	for i, name := range v.first {
		if !isUnnamed(name) && (i > 0 || !isDigits(name)) {
			return
		}
		v.columns[i].index = &indexSurvey{}
	}
}

// note adds a cell and reports whether the column may still be an index.
func (s *indexSurvey) note(x float64, kind cellKind, part int) bool {
	if kind != number || x != math.Trunc(x) {
		return false
	}
	if part != s.part {
		s.duplicates = !s.distinct()
		s.values, s.part = s.values[:0], part
	}
	if n := len(s.values); n > 0 && x == s.values[n-1] {
		return false
	} else if n > 0 && x == s.values[n-1]+1 {
		s.steps++
	}
	s.rows++
	s.values = append(s.values, x)
	return true
}

// distinct reports whether no part of the file has an integer twice. It sorts the values.
func (s *indexSurvey) distinct() bool {
	slices.Sort(s.values)
	for i := 1; i < len(s.values) && !s.duplicates; i++ {
		s.duplicates = s.values[i] == s.values[i-1]
	}
	return !s.duplicates
}

// isFrameIndex reports whether a column is the index of a data frame. Under an empty name, distinct integers in any order are one, and so is
// a count that starts again, as after pandas.concat. In a data frame without a header no column has a name, so the integers must also leave no gap.
func (v *survey) isFrameIndex(c *column) bool {
	s := c.index
	switch {
	case v.rules.IndexIsFeature:
		return false
	case isStoredIndex(c.name) || c.storedIndex:
		return true
	case s == nil || !isUnnamed(c.name):
		return false
	case v.header:
		return s.rows >= 2 && (5*s.steps >= 4*s.rows || s.distinct())
	}
	return v.repeats == 0 && v.part == 0 && s.rows >= 10 && c.hi-c.lo == float64(s.rows-1) && s.distinct()
}
