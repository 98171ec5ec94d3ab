package dataset

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
)

// boundedColumn is a column in JSON, where a bound of 0 differs from an absent one.
type boundedColumn struct {
	Column
	Min    *float32 `json:"min,omitempty"`
	Max    *float32 `json:"max,omitempty"`
	Center *float64 `json:"center,omitempty"`
	Scale  *float64 `json:"scale,omitempty"`
}

// withBounds returns c with every number that scales it.
func withBounds(c Column, standardized bool) boundedColumn {
	out := boundedColumn{Column: c}
	if c.Levels == nil {
		out.Min, out.Max = &c.Min, &c.Max
		if standardized {
			out.Center, out.Scale = &c.Center, &c.Scale
		}
	}
	return out
}

// standardFormat replaces the format csv in the JSON of a schema that has a centre and a scale. Releases up to 0.8.0
// would skip those fields and misread every row, but they refuse an unknown format and quote it.
const standardFormat = "csv-since-0.9.0"

// UnmarshalJSON reads what [Schema.MarshalJSON] writes. [DecodeSchema] also checks it.
func (s *Schema) UnmarshalJSON(b []byte) error {
	err := json.Unmarshal(b, (*plainSchema)(s))
	if s.Format == standardFormat {
		s.Format = "csv"
	}
	return err
}

// checkScales returns an error if a standardised column that is not constant lacks its scale.
func (s *Schema) checkScales() error {
	if (s.Standardized || s.Regression) && s.Format != "csv" {
		return fmt.Errorf("%w: the format %q is neither standardised nor read as a regression", ErrSchema, s.Format)
	}
	for _, c := range s.valueColumns() {
		if needs := c == &s.Label || s.Standardized && c.Levels == nil && c.Min < c.Max; needs && c.Scale <= 0 {
			return fmt.Errorf(`%w: %s needs a "scale" above 0, such as its standard deviation`, ErrSchema, Printable(c.title()))
		}
	}
	return nil
}

// plainSchema is a schema without its methods for JSON.
type plainSchema Schema

// MarshalJSON writes both bounds of every numeric column, so that a reader can tell when one was deleted. A schema
// without a reading omits bounds of 0, which keeps stored records and digests as they are.
func (s Schema) MarshalJSON() ([]byte, error) {
	if s.Standardized || s.Regression {
		s.Format = standardFormat
	}
	if s.Reading == 0 {
		return json.Marshal(plainSchema(s))
	}
	columns := make([]boundedColumn, len(s.Columns))
	for i, c := range s.Columns {
		columns[i] = withBounds(c, s.Standardized)
	}
	return json.Marshal(struct {
		plainSchema
		Columns []boundedColumn `json:"columns"`
	}{plainSchema(s), columns})
}

// ReadSchemaFile returns the JSON in a schema file that a person may have edited, converted to UTF-8. It refuses a
// numeric column of a data frame that lacks a bound, because the column would be scaled wrongly or become constant.
// It also refuses a site's schema that is not [SiteSchema.Trainable].
func ReadSchemaFile(path string) ([]byte, error) {
	text, err := readSchemaText(path)
	if err != nil {
		return nil, err
	}
	if site, err := decodeSiteSchema(text); err == nil { // Otherwise DecodeSchema reports what is wrong.
		if err := site.Trainable(); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return text, nil
}

// readSchemaText is [ReadSchemaFile] for a schema that need not be trainable.
func readSchemaText(path string) ([]byte, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	text, err := newText(bufio.NewReaderSize(bytes.NewReader(b), headBytes), encodingChoice{})
	if err == nil {
		b, err = readAll(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	var s struct {
		plainSchema
		Columns []boundedColumn `json:"columns"`
	}
	if json.Unmarshal(b, &s) != nil || s.Format != "csv" && s.Format != standardFormat {
		return b, nil // DecodeSchema reports what is wrong.
	}
	for _, c := range s.Columns {
		if c.Levels == nil && (c.Min == nil || c.Max == nil) && (s.Reading != 0 || !c.omitsZero()) {
			return nil, fmt.Errorf(`%s: %w: %s lacks "min" or "max": give the range of its values, or list its words in "levels"`, path, ErrSchema, Printable(c.title()))
		}
		if c.Levels == nil && s.Standardized && (c.Center == nil || c.Scale == nil) {
			return nil, fmt.Errorf(`%s: %w: %s lacks "center" or "scale": give its mean and its standard deviation`, path, ErrSchema, Printable(c.title()))
		}
	}
	return b, nil
}

// omitsZero reports whether an absent bound may be a 0 that a release before 0.3.0 omitted. Those releases wrote a mean
// between the bounds.
func (c *boundedColumn) omitsZero() bool {
	var lo, hi float32
	if c.Min != nil {
		lo = *c.Min
	}
	if c.Max != nil {
		hi = *c.Max
	}
	if len(c.Mean) == 0 {
		return c.Min == nil && hi > 0 // The schema in a model file has no means.
	}
	return lo <= c.Mean[0] && c.Mean[0] <= hi
}
