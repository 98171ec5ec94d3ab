package dataset

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"tributary/internal/base/reading"
)

// Schema describes how a row is converted to an example: which cells are used, how categories are encoded and how
// numbers are scaled. It is derived from the training part and saved with the model, which needs it to read new rows.
type Schema struct {
	Format string `json:"format"`           // csv, libsvm or images
	Header bool   `json:"header,omitempty"` // the first line of a csv has names
	Cells  int    `json:"cells,omitempty"`  // of a csv's row, with those that are left out
	Label  Column `json:"label,omitzero"`   // of a csv
	// Classes are the names of classes 0, 1, ... as the file has them.
	Classes []string `json:"classes"`
	Columns []Column `json:"columns"`
	// Filled says that a missing cell counts as the mean of its column.
	Filled    bool `json:"filled,omitempty"`
	ZeroBased bool `json:"zero_based,omitempty"` // indexes of a libsvm file count from 0
	Weighted  bool `json:"weighted,omitempty"`   // its lines begin with label:weight
	// RelevantAbove is set for ranking data in libsvm format. Labels above it have the second class, and the others the first.
	RelevantAbove *float64 `json:"relevant_above,omitempty"`
	// Reading is the version of the rules that the data frame was read by, or 0 for versions up to 3. It is no part of the
	// data's digest.
	Reading int `json:"reading,omitempty"`
	// Separator is that of the CSV file which the schema was derived from, if that is known. It is no part of the digest.
	Separator string `json:"separator,omitempty"`
	Height    int    `json:"height,omitempty"` // of images
	Width     int    `json:"width,omitempty"`
	// Standardized says that numeric columns are scaled by their Center and Scale, and not by their range.
	Standardized bool `json:"standardized,omitempty"`
	// Regression says that the label is a number, which is scaled by its Center and Scale. There are no Classes then.
	Regression bool `json:"regression,omitempty"`
}

// Column describes how one input column becomes features. A numeric column is one feature. In a standardised schema
// it is (x − Center)/Scale; in others Min to Max maps to 0 to 1. A constant column becomes 0.
// A categorical column is one-hot encoded, with one feature per level.
type Column struct {
	Name   string    `json:"name,omitempty"`
	At     int       `json:"at,omitempty"` // place in a row, counted from 0
	Levels []string  `json:"levels,omitempty"`
	Min    float32   `json:"min,omitempty"`
	Max    float32   `json:"max,omitempty"`
	Mean   []float32 `json:"mean,omitempty"` // of each feature, before scaling; only if Filled
	// Center and Scale standardise a number after Base has been subtracted.
	Center float64 `json:"center,omitempty"`
	Scale  float64 `json:"scale,omitempty"`
	// Features is how many neighbours share Min and Max; 0 means 1.
	Features int `json:"features,omitempty"`
	// Base is subtracted from each number before it is converted to float32.
	Base float64 `json:"base,omitempty"`
	// Alike says that words that differ only in capitals, width, spaces or a last point are one word.
	Alike bool `json:"alike,omitempty"`
	// Written says how the numbers were written. It is no part of the data's digest.
	Written *Notation `json:"written,omitempty"`
}

// Rules returns the rules by which the rows of s are read. Versions 1 to 3 differ in nothing that a schema leaves open.
func (s *Schema) Rules() reading.Rules { return reading.Stored(cmp.Or(s.Reading, 3)) }

// width is the number of features of a column.
func (c *Column) width() int { return max(1, len(c.Levels), c.Features) }

// Dim is the number of features of an example.
func (s *Schema) Dim() int {
	n := 0
	for i := range s.Columns {
		n += s.Columns[i].width()
	}
	return n
}

// Shape returns the number of features and classes of the examples that s produces, and their image size.
func (s *Schema) Shape() Shape {
	if s.Regression {
		return Shape{Dim: s.Dim(), Classes: 1, Continuous: true}
	}
	return Shape{Dim: s.Dim(), Classes: len(s.Classes), Height: s.Height, Width: s.Width}
}

// newExamples returns no examples, with the shape of s.
func (s *Schema) newExamples(name string) *Examples {
	shape := s.Shape()
	return &Examples{Name: name, Dim: shape.Dim, Classes: shape.Classes, Continuous: shape.Continuous, Height: shape.Height, Width: shape.Width}
}

// feature describes how one feature is scaled.
type feature struct {
	offset, unit float64 // The unit of a constant feature is 0.
	mean         float32 // It replaces a missing cell.
}

func (f feature) apply(x float32) float32 {
	if f.unit == 0 {
		return 0
	}
	return float32((float64(x) - f.offset) / f.unit)
}

func (f feature) undo(x float32) float64 { return f.offset + float64(float64(x)*f.unit) }

// scaling returns the scaling of the features of c.
func (s *Schema) scaling(c *Column) feature {
	switch {
	case c.Levels != nil:
		return feature{unit: 1}
	case s.Standardized:
		return feature{offset: c.Center, unit: c.Scale}
	}
	return feature{offset: float64(c.Min), unit: float64(c.Max) - float64(c.Min)}
}

// features lists those of all columns.
func (s *Schema) features() []feature {
	out := make([]feature, 0, s.Dim())
	for i := range s.Columns {
		c := &s.Columns[i]
		for j := range c.width() {
			f := s.scaling(c)
			if j < len(c.Mean) {
				f.mean = c.Mean[j]
			}
			out = append(out, f)
		}
	}
	return out
}

// scale brings examples as a file has them into the form that models see.
func scale(x []float32, features []feature) {
	for len(x) > 0 {
		for j := range features {
			f, v := &features[j], x[j]
			if v != v {
				v = f.mean
			}
			x[j] = f.apply(v)
		}
		x = x[len(features):]
	}
}

// fit takes ranges and means from the training part.
func (s *Schema) fit(x []float32) {
	dim := s.Dim()
	type extent struct {
		lo, hi float32
		sum    float64
		n      int
	}
	found := make([]extent, dim)
	for j := range found {
		found[j] = extent{lo: float32(math.Inf(1)), hi: float32(math.Inf(-1))}
	}
	for ; len(x) > 0; x = x[dim:] {
		for j := range found {
			if v, e := x[j], &found[j]; v == v {
				e.lo, e.hi = min(e.lo, v), max(e.hi, v)
				e.sum += float64(v)
				e.n++
			}
		}
	}
	columns := s.Columns
	s.Columns = nil
	for _, c := range columns {
		own := found[:c.width()]
		found = found[len(own):]
		for _, e := range own {
			if e.n == 0 {
				e = extent{n: 1}
			}
			if c.Levels == nil {
				c.Min, c.Max = e.lo, e.hi
			}
			if s.Filled {
				c.Mean = append(c.Mean, float32(e.sum/float64(e.n)))
			}
			if c.Features > 0 {
				s.addRun(e.lo, e.hi)
			}
		}
		if c.Features == 0 {
			s.Columns = append(s.Columns, c)
		}
	}
}

// addRun adds a feature without a name to the last column if that has its range.
func (s *Schema) addRun(lo, hi float32) {
	if n := len(s.Columns); n > 0 && s.Columns[n-1].Min == lo && s.Columns[n-1].Max == hi {
		s.Columns[n-1].Features++
		return
	}
	s.Columns = append(s.Columns, Column{Min: lo, Max: hi, Features: 1})
}

// encoder turns rows of cells into features.
type encoder struct {
	schema   *Schema
	columns  []columnEncoder
	label    numerals
	numbered bool // all classes are numbers
	classes  *spellings
	unknown  int // words that training did not have
	// unknownIsMissing makes such a word a missing cell. Otherwise it matches none of its column's words.
	unknownIsMissing bool
	// acceptsLoss treats a word as unknown even if it may be another spelling of a known one.
	acceptsLoss bool
	// numbers is as in [rowReader], for the row that is being encoded.
	numbers []float64
}

type columnEncoder struct {
	numerals numerals
	levels   *spellings // nil for numbers
	words    int        // The cells of a column of words that were not missing.
	unknown  int        // Those of them that training did not have.
	example  string     // The first of those.
	missing  int        // The cells that were missing, or counted as missing.

	withoutPercent int // The numbers that lack the percent sign which they had in training.
}

// encoder returns one for a data frame in which plain reads what is not written in a
// notation of its own.
func (s *Schema) encoder(plain numerals, rules reading.Rules) *encoder {
	e := &encoder{schema: s, columns: make([]columnEncoder, len(s.Columns)), label: s.Label.numerals(plain), numbered: true, classes: index(s.Classes, s.Label.Alike, rules)}
	for i := range s.Columns {
		c := &s.Columns[i]
		e.columns[i].numerals = c.numerals(plain)
		if c.Levels != nil {
			e.columns[i].levels = index(c.Levels, c.Alike, rules)
		}
	}
	for _, c := range s.Classes {
		_, ok := plain.parse(c, 64)
		e.numbered = e.numbered && ok
	}
	return e
}

func (c *Column) numerals(plain numerals) numerals {
	if c.Written != nil {
		plain.Notation = *c.Written
	}
	return plain
}

var nan = float32(math.NaN())

// encode overwrites x with the features of a row, not scaled; what is missing is
// NaN, and missing is the first column of which that is so, or -1.
func (e *encoder) encode(row []string, x []float32) (missingAt int, err error) {
	missingAt = -1
	for i := range e.schema.Columns {
		c := &e.schema.Columns[i]
		cell, w := row[c.At], c.width()
		to := x[:w]
		x = x[w:]
		col := &e.columns[i]
		if e.numbers != nil && !math.IsNaN(e.numbers[c.At]) {
			if to[0] = narrowed(e.numbers[c.At]); c.Base != 0 {
				to[0] = float32(e.numbers[c.At] - c.Base)
			}
			continue
		}
		if col.levels != nil && !col.levels.lacks(cell) {
			clear(to)
			col.words++
			if k, ok := col.levels.find(cell); ok {
				to[k] = 1
				continue
			}
			if word := col.levels.mayBe(cell); word != "" && !e.acceptsLoss {
				return missingAt, fmt.Errorf("%s: %.40q looks like %.40q, and may be another word: "+
					"write it like that if it means the same, and otherwise give it a name of its own", c.title(), cell, word)
			}
			e.unknown++
			col.unknown++
			if keep(&col.example, cell); !e.unknownIsMissing {
				continue
			}
		}
		v, kind := float32(0), missing
		if c.Base != 0 {
			var x float64
			if x, kind = col.numerals.read(cell, 64); kind == number {
				v = float32(x - c.Base)
			}
		} else if col.levels == nil {
			var x float64
			x, kind = col.numerals.read(cell, 32)
			v = float32(x)
		}
		switch kind {
		case missing:
			col.missing++
			for k := range to {
				to[k] = nan
			}
			if missingAt < 0 {
				missingAt = i
			}
		case number:
			to[0] = v
			if col.numerals.Unit == "%" && v != 0 && !strings.HasSuffix(cell, "%") {
				col.withoutPercent++
			}
		case word:
			if notation := col.numerals.Date; notation != "" {
				return missingAt, fmt.Errorf("%s: %.40q %s", c.title(), cell, whyNoDate(cell, notation))
			}
			if holds(cell, &numerals{comma: true}) == number && !isHuge(cell) {
				return missingAt, fmt.Errorf("%s: %.40q has a unit or separators that the training data did not have: write it as a plain number", c.title(), cell)
			}
			if isHuge(cell) {
				return missingAt, fmt.Errorf("%s: %.40q is infinite or too large for a float32", c.title(), cell)
			}
			return missingAt, fmt.Errorf("%s: %.40q is not a number", c.title(), cell)
		}
	}
	return missingAt, nil
}

// class returns the class of a label; ok is false for one that is not known.
func (e *encoder) class(cell string) (c int32, ok bool) {
	i, ok := e.classes.written[cell] // In a column of text, 01 and 1 are two classes.
	if !ok {
		i, ok = e.classes.find(e.label.label(cell))
	}
	return int32(i), ok
}

// lacks reports whether a cell says nothing of the class.
func (e *encoder) lacks(cell string) bool {
	return isMissing(cell) || e.numbered && isNothing(cell)
}

// title is how messages name the column.
func (c *Column) title() string {
	if c.Name != "" {
		return fmt.Sprintf("column %q", c.Name)
	}
	return fmt.Sprintf("column %d", c.At+1)
}

// valueColumns returns the columns of the features, and the label if it is continuous.
func (s *Schema) valueColumns() (all []*Column) {
	for i := range s.Columns {
		all = append(all, &s.Columns[i])
	}
	if s.Regression {
		all = append(all, &s.Label)
	}
	return all
}
