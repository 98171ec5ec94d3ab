package dataset

import (
	"fmt"
	"os"
	"slices"
)

// withNotationOf returns a copy of s that reads dates and numbers as the data frame in a file writes them, wherever that data frame
// proves its notation. It serves the own file of a stored job with [reading.Rules.TrustsSchemaNotation].
// If the data frame cannot be surveyed, s stays as it is, and reading the rows reports the cause.
func (s *Schema) withNotationOf(file *Source) (_ *Schema, notes []string) {
	if info, err := os.Stat(file.Path); s.Format != "csv" || err != nil || !info.Mode().IsRegular() && !info.IsDir() {
		return s, nil // A pipe can be read only once.
	}
	source := &Source{Name: file.Name, Path: file.Path, Separator: file.Separator, Sheet: file.Sheet, Encoding: file.Encoding, Rules: s.Rules()}
	source.Rules.IgnoresDeclarations, source.Rules.MixesEncodings = true, true
	data, err := source.openPath()
	if err != nil {
		return s, nil
	}
	v, err := source.look(data)
	if err != nil {
		return s, nil
	}
	from, _, err := s.places(v.first)
	if err != nil {
		return s, nil
	}
	own := *s
	own.Columns, v.label = slices.Clone(s.Columns), -1
	for _, c := range own.valueColumns() {
		if c.Levels != nil || from[c.At] < 0 {
			continue
		}
		given, read := c.numerals(numerals{}).Notation, v.decide(from[c.At])
		if found := read.numerals.Notation; found != given && v.proves(from[c.At], &read, given) {
			c.Written = &found
			for _, d := range read.made {
				notes = append(notes, Printable(fmt.Sprintf("%s: %s", c.title(), d)))
			}
		}
	}
	return &own, notes
}

// proves reports whether column i leaves no doubt about its notation, and holds the same kind of value as given.
func (v *survey) proves(i int, read *verdict, given Notation) bool {
	c, found := &v.columns[i], read.numerals.Notation
	switch {
	case read.kind != number || read.refusal != "" || read.open != "":
		return false
	case given.Date != "" || found.Date != "":
		return given.Date != "" && given.Date != timesOfDay && (found.Date == datesDayFirst || found.Date == datesMonthFirst)
	case given.Unit != "" && found.Unit != "" && given.Unit != found.Unit:
		return false
	}
	mark, _ := v.decimalMark(i)
	return c.odd > 0 || c.marks[0].decimal != "" || c.marks[1].decimal != "" || mark != "" && v.separator != ','
}
