package dataset

import (
	"fmt"
	"slices"
	"strings"
)

// Line is like [Summary.Line] for a schema without its rows.
func (s *Schema) Line() string {
	parts := []string{s.ShapeLine()}
	if a, b := alike(s.Classes); a != b {
		parts = append(parts, alikeNote(s.labelTitle(), a, b))
	}
	for i := range s.Columns {
		if a, b := alike(s.Columns[i].Levels); a != b {
			parts = append(parts, alikeNote(s.Columns[i].pattern(), a, b))
		}
	}
	return Printable(strings.Join(parts, "; "))
}

// ShapeLine is the start of [Schema.Line], which has the features and the label.
func (s *Schema) ShapeLine() string {
	if s.Regression {
		return fmt.Sprintf("%d features; %s", s.Dim(), s.RegressionLine())
	}
	return Printable(fmt.Sprintf("%d features; %s is one of %d classes: %s", s.Dim(), s.labelTitle(), len(s.Classes), list(s.Classes, 10)))
}

func (s *Schema) labelTitle() string {
	if s.Format != "csv" {
		return "the label"
	}
	return s.Label.pattern()
}

func alikeNote(title, a, b string) string {
	return fmt.Sprintf("%s has %q and %q: they look alike, and are different words", title, a, b)
}

// LabelDoubt is like [Summary.LabelDoubt] for a schema without its rows.
func (s *Schema) LabelDoubt() string {
	written := s.Label.numerals(numerals{})
	isWord := func(class string) bool {
		_, ok := written.parse(class, 64)
		return !ok
	}
	if s.Format != "csv" || len(s.Classes) <= fewLevels || slices.ContainsFunc(s.Classes, isWord) {
		return ""
	}
	return Printable(fmt.Sprintf("the numbers in %s are read as %d classes: if they are amounts, write the schema with --regression", s.labelTitle(), len(s.Classes)))
}
