package dataset

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"reflect"
	"slices"
	"strconv"
)

// SiteSchema is the content of a schema file: a [Schema], and the counts that [CombineSchemas] needs. Jobs read only the
// Schema from such a file, so the counts enter no digest, record or model.
type SiteSchema struct {
	Schema *Schema
	Path   string // The file that it was read from, for messages.
	// Public is the user's statement that the rows which s describes need no protection.
	Public bool
	// Warnings has a line for each likely mistake that [CombineSchemas] has found. They are not saved.
	Warnings []string

	counts *siteCounts // It is nil for libsvm, and in the files of releases up to 0.9.0.
}

// siteCounts is the object "counts" of a schema file.
type siteCounts struct {
	Rows    int            `json:"rows"`
	Drop    bool           `json:"drop,omitempty"`  // The site leaves out rows with missing cells.
	Sites   int            `json:"sites,omitempty"` // The number of sites in a combined schema.
	Columns []columnCounts `json:"columns"`         // The label, the features and the empty columns.
}

// columnCounts holds what combining needs to know of a column, beyond its [Column].
type columnCounts struct {
	Name   string `json:"name,omitempty"`
	At     int    `json:"at"`
	Values int    `json:"values"`          // The cells that are not missing.
	Empty  bool   `json:"empty,omitempty"` // The file has no value in the column, so the schema lacks it.
	Text   bool   `json:"text,omitempty"`  // The column is declared as words, by the file or by data.words.
	// Declared says that data.words names the column.
	Declared bool `json:"declared,omitempty"`
	// Constant is the only value of a numeric column. The schema has it rounded to a float32.
	Constant *float64 `json:"constant,omitempty"`
	// Marks is empty unless the column's numbers have points or commas.
	Marks string `json:"marks,omitempty"`
}

// These are the values of columnCounts.Marks.
const (
	marksClear     = "clear"     // The file proves its notation, so the site reads it rightly by any schema.
	marksAmbiguous = "ambiguous" // The site depends on the schema's notation to read a cell such as 1.400.
)

// of returns the counts of the column at a place, or nil.
func (c *siteCounts) of(at int) *columnCounts {
	i, found := slices.BinarySearchFunc(c.Columns, at, func(column columnCounts, at int) int { return column.At - at })
	if !found {
		return nil
	}
	return &c.Columns[i]
}

func (c *siteCounts) sort() {
	slices.SortStableFunc(c.Columns, func(a, b columnCounts) int { return a.At - b.At })
}

// SiteSchema is like [Source.Schema] for one site's part of a data frame. That part may have one label only.
func (s Source) SiteSchema() (*SiteSchema, *Summary, error) {
	s.partial = true
	set, sum, err := s.fitted()
	if err != nil {
		return nil, sum, err
	}
	site := &SiteSchema{Schema: set.Schema}
	if set.Schema.Format == "csv" {
		site.counts = &siteCounts{Rows: set.Train.N, Drop: s.Missing == MissingDrop, Columns: sum.counts}
		site.countValues(set.Train.X)
	}
	return site, sum, sum.Doubt()
}

// columnCounts returns what the first pass knows of the counts of column i.
func (v *survey) columnCounts(i int, read *verdict) columnCounts {
	c := &v.columns[i]
	out := columnCounts{Name: c.name, At: i, Empty: read.kind == missing, Text: c.text != notText && read.kind == word, Declared: c.text == declaredText}
	if read.kind != number || read.codes != nil {
		return out
	}
	if r := read.valueRange; r.lo == r.hi {
		out.Constant = &r.lo
	}
	if read.numerals.Date != "" || c.marks == ([2]mark{}) && c.groups == "" && !c.hasPoints {
		return out
	}
	atSite := *v // A site reads its file without data.decimal.
	atSite.decimal, atSite.plain = "", numerals{comma: v.separator != ','}
	out.Marks = marksAmbiguous
	if own := atSite.numbersOrWords(i, true); own.numerals.Notation == read.numerals.Notation && atSite.proves(i, &own, own.numerals.Notation) {
		out.Marks = marksClear
	}
	return out
}

// countValues counts the cells of each column in the examples x, which are not scaled.
func (s *SiteSchema) countValues(x []float32) {
	s.counts.of(s.Schema.Label.At).Values = s.counts.Rows
	dim, first := s.Schema.Dim(), 0
	for i := range s.Schema.Columns {
		c := &s.Schema.Columns[i]
		counts := s.counts.of(c.At)
		for k := first; k < len(x); k += dim {
			if x[k] == x[k] {
				counts.Values++
			}
		}
		first += c.width()
	}
}

// MarshalJSON writes the schema's object with further keys, which [DecodeSchema] skips.
func (s SiteSchema) MarshalJSON() ([]byte, error) {
	schema, err := json.Marshal(s.Schema)
	if s.Public {
		schema = append(bytes.TrimSuffix(schema, []byte("}")), `,"public":true}`...)
	}
	if err != nil || s.counts == nil {
		return schema, err
	}
	counts, err := json.Marshal(s.counts)
	return fmt.Appendf(bytes.TrimSuffix(schema, []byte("}")), `,"counts":%s}`, counts), err
}

// ReadSiteSchema reads a schema file for [CombineSchemas].
func ReadSiteSchema(path string) (*SiteSchema, error) {
	text, err := readSchemaText(path)
	if errors.As(err, new(*fs.PathError)) || errors.Is(err, ErrSchema) {
		return nil, err
	}
	if err != nil || !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) || !bytes.Contains(text, []byte(`"format"`)) {
		return nil, fmt.Errorf("%s is not a schema, and only schemas can be combined: if it is a site's table, first write its schema with "+
			"tributary data %s -o SITE.json and the flags that the other sites used", path, argument(path))
	}
	site, err := decodeSiteSchema(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	site.Path = path
	return site, nil
}

func decodeSiteSchema(text []byte) (*SiteSchema, error) {
	schema, err := DecodeSchema(text)
	if err != nil {
		return nil, err
	}
	var file struct {
		Counts *siteCounts
		Public bool
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSchema, err)
	}
	if file.Counts != nil {
		file.Counts.sort()
	}
	return &SiteSchema{Schema: schema, Public: file.Public, counts: file.Counts}, nil
}

// Rows returns the number of rows that s describes, or 0 if its file has no counts.
func (s *SiteSchema) Rows() int {
	if s.counts == nil {
		return 0
	}
	return s.counts.Rows
}

// IsCombined reports whether s was combined from the schemas of sites.
func (s *SiteSchema) IsCombined() bool { return s.counts != nil && s.counts.Sites > 0 }

func (s *SiteSchema) equals(other *SiteSchema) bool {
	return reflect.DeepEqual(s.Schema, other.Schema) && reflect.DeepEqual(s.counts, other.counts)
}

// Trainable returns an error if the rows that s describes all have one label. Such a schema can only be combined.
func (s *SiteSchema) Trainable() error {
	const advice = "so no job can use this schema alone: combine it with those of the other sites, as in tributary data north.json south.json -o schema.json"
	switch label := &s.Schema.Label; {
	case s.counts == nil:
	case len(s.Schema.Classes) == 1:
		return errors.New(Printable(fmt.Sprintf("%s has the one class %.40q, %s", label.title(), s.Schema.Classes[0], advice)))
	case s.Schema.Regression && label.Min == label.Max:
		return errors.New(Printable(fmt.Sprintf("%s has one value only, %s", label.title(), advice)))
	}
	return nil
}

// check returns an error unless s has counts that fit its schema. A person may have edited the file.
func (s *SiteSchema) check() error {
	switch {
	case s.Schema.Format != "csv":
		return fmt.Errorf("%s describes %s, and only the schemas of tables can be combined: convert the sites' files to CSV", s.Path, s.Schema.Format)
	case s.counts == nil:
		return fmt.Errorf("%s has no counts of rows, which combining needs: %s", s.Path, s.writeAgain())
	}
	columns := s.columns()
	for i, c := range columns {
		valid := c.counts != nil && c.counts.Values >= 0 && c.counts.Values <= s.counts.Rows && c.At >= 0 && c.At < s.Schema.Cells
		hasMeans := i == 0 || c.isEmpty() || len(c.Mean) == c.width() && (c.Levels == nil || len(c.Levels) > 0)
		if !valid || !hasMeans || i == 0 && c.isEmpty() {
			return fmt.Errorf("%s: the counts or means of %s do not fit the schema: %s", s.Path, c.title(), s.writeAgain())
		}
	}
	return nil
}

// writeAgain says how the site writes s again. A schema does not record all the flags that it was written with.
func (s *SiteSchema) writeAgain() string {
	flags := fmt.Sprint("--label ", s.Schema.Label.At+1)
	if name := s.Schema.Label.Name; name != "" {
		flags = "--label " + argument(name)
	}
	if s.Schema.Regression {
		flags += " --regression"
	}
	return fmt.Sprintf("write it again at its site, with release 0.10.0 or later and any other flags that were used before, such as --missing or --ignore: "+
		"tributary data FILE %s -o %s", flags, argument(s.Path))
}

// argument returns a name as it is typed on a command line.
func argument(name string) string {
	if bareWord.MatchString(name) {
		return name
	}
	return strconv.Quote(name)
}

// siteColumn is one site's description of a column.
type siteColumn struct {
	*Column
	counts *columnCounts
	site   *SiteSchema
}

func (c siteColumn) isEmpty() bool { return c.counts != nil && c.counts.Empty }

// columns returns the label, then the features, and then the empty columns.
func (s *SiteSchema) columns() []siteColumn {
	all := []siteColumn{{&s.Schema.Label, s.counts.of(s.Schema.Label.At), s}}
	for i := range s.Schema.Columns {
		c := &s.Schema.Columns[i]
		all = append(all, siteColumn{c, s.counts.of(c.At), s})
	}
	for i := range s.counts.Columns {
		if c := &s.counts.Columns[i]; c.Empty {
			all = append(all, siteColumn{&Column{Name: c.Name, At: c.At}, c, s})
		}
	}
	return all
}
