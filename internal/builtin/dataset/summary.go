package dataset

import (
	"errors"
	"fmt"
	"strings"
)

// Summary describes a data file as it was loaded: its rows, columns and classes, and the parts that were skipped.
type Summary struct {
	Path      string          `json:"path,omitempty"`
	Format    string          `json:"format"`
	Separator string          `json:"separator,omitempty"` // of a csv, by name
	Header    bool            `json:"header,omitempty"`    // whether it has one
	Label     string          `json:"label,omitempty"`     // what is predicted
	Rows      int             `json:"rows"`                // in the file, without its header
	Examples  int             `json:"examples"`            // of them used
	Features  int             `json:"features"`
	Classes   []ClassSummary  `json:"classes"`
	Columns   []ColumnSummary `json:"columns,omitempty"`
	Notes     []string        `json:"notes,omitempty"` // what was skipped, and why
	Digest    string          `json:"digest,omitempty"`
	// Open describes the columns whose numbers are ambiguous. A stored job keeps its original interpretation, and a new
	// job must set data.decimal.
	Open []string `json:"open,omitempty"`
	// Numbered are the keys of [Source.Columns] whose cells are words, which get numbers from 0.
	Numbered []string `json:"-"`
	// SchemaNotes report the cells that were replaced because they do not fit [Source.SchemaFile].
	SchemaNotes []string `json:"-"`
	// Regression is nil unless the label is continuous.
	Regression *LabelRange `json:"regression,omitempty"`
	// LabelDoubt is a warning that the label may not be read as it is meant, or empty.
	LabelDoubt string `json:"label_doubt,omitempty"`

	converted     []string       // notes on the text
	classesAdvice string         // how a regression on whole amounts becomes a classification
	counts        []columnCounts // of a site's part
}

// ClassSummary holds the label of a class and its number of examples.
type ClassSummary struct {
	Class    int    `json:"class"`
	Label    string `json:"label"`
	Examples int    `json:"examples"`
}

// ColumnSummary describes how one column of a data frame was interpreted, or why it was left out.
type ColumnSummary struct {
	Name     string   `json:"name"`
	Kind     string   `json:"kind"`               // numbers, dates, words, label or left out; nested or text if it cannot be used
	Why      string   `json:"why,omitempty"`      // it was left out
	Features int      `json:"features,omitempty"` // of a column of words
	Missing  int      `json:"missing,omitempty"`  // cells
	Values   []string `json:"values,omitempty"`   // of the first rows
	// Decisions say how cells are read where that is not obvious.
	Decisions []Decision `json:"decisions,omitempty"`
}

// Decided returns one line for each [Decision] on how to interpret a column's ambiguous cells.
func (s *Summary) Decided() (out []string) {
	for _, c := range s.Columns {
		for _, d := range c.Decisions {
			out = append(out, Printable(c.Name+": "+d.String()))
		}
	}
	return out
}

// Changes returns one line for each interpretation, conversion or omission that was made while the file was read.
// Version 0 of the parsing rules handled most of these cases differently.
func (s *Summary) Changes() []string {
	out := s.Decided()
	for _, note := range s.converted {
		out = append(out, Printable(note))
	}
	return out
}

// Doubt returns an error for every column whose numbers are ambiguous, or nil if there is none.
func (s *Summary) Doubt() error {
	var errs []error
	for _, o := range s.Open {
		errs = append(errs, fmt.Errorf("%w: %s: %s", ErrFormat, s.Path, Printable(o)))
	}
	return errors.Join(errs...)
}

func (s *Summary) skip(n int, what string) {
	s.Notes = append(s.Notes, fmt.Sprintf("%d %s left out", n, what))
}

// complete adds what is known once the examples are.
func (s *Summary) complete(schema *Schema, parts ...*Examples) {
	s.Features = schema.Dim()
	s.Classes = make([]ClassSummary, len(schema.Classes))
	for i, name := range schema.Classes {
		s.Classes[i] = ClassSummary{Class: i, Label: name}
	}
	for _, d := range parts {
		s.Examples += d.N
		if d.Continuous { // A data frame is read as one part.
			all := *schema
			all.fitLabel(d.Y)
			s.Regression = all.labelRange()
			continue
		}
		for _, c := range d.Y {
			s.Classes[c].Examples++
		}
	}
	if s.Rows == 0 {
		s.Rows = s.Examples
	}
}

// Line is the summary in one line, without control characters.
func (s *Summary) Line() string {
	var classes, out []string
	for _, c := range s.Classes {
		classes = append(classes, fmt.Sprintf("%s (%d)", c.Label, c.Examples))
	}
	line := fmt.Sprintf("%d rows, %d features; %s is one of %d classes: %s", s.Rows, s.Features, s.Label, len(classes), list(classes, 10))
	if len(classes) == 0 {
		line = fmt.Sprintf("%d rows, %d features", s.Rows, s.Features)
	}
	if s.Regression != nil {
		line += "; " + s.RegressionLine()
	}
	for _, c := range s.Columns {
		if c.Kind == "left out" {
			out = append(out, fmt.Sprintf("%s (%s)", c.Name, c.Why))
		}
	}
	if len(out) > 0 {
		line += "; left out: " + list(out, 10)
	}
	if notes := append(s.Decided(), s.Notes...); len(notes) > 0 {
		line += "; " + strings.Join(notes, ", ")
	}
	return Printable(line)
}
