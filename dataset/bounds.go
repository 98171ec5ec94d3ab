package dataset

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// boundedColumn is a column in JSON, where a bound of 0 differs from an absent one.
type boundedColumn struct {
	Column
	Min *float32 `json:"min,omitempty"`
	Max *float32 `json:"max,omitempty"`
}

// plainSchema is a schema without its method MarshalJSON.
type plainSchema Schema

// MarshalJSON writes both bounds of every numeric column, so that a reader can tell when one was deleted. A schema of
// an earlier reading omits bounds of 0, which keeps stored records and digests as they are.
func (s Schema) MarshalJSON() ([]byte, error) {
	if s.Reading < typedReading {
		return json.Marshal(plainSchema(s))
	}
	columns := make([]boundedColumn, len(s.Columns))
	for i, c := range s.Columns {
		if columns[i].Column = c; c.Levels == nil {
			columns[i].Min, columns[i].Max = &c.Min, &c.Max
		}
	}
	return json.Marshal(struct {
		plainSchema
		Columns []boundedColumn `json:"columns"`
	}{plainSchema(s), columns})
}

// ReadSchemaFile returns the JSON in a schema file that a person may have edited, converted to UTF-8. It refuses a
// numeric column of a data frame that lacks a bound, because the column would be scaled wrongly or become constant.
func ReadSchemaFile(path string) ([]byte, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	text, err := newText(bufio.NewReaderSize(bytes.NewReader(b), headBytes))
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
	if json.Unmarshal(b, &s) != nil || s.Format != "csv" {
		return b, nil // DecodeSchema reports what is wrong.
	}
	for _, c := range s.Columns {
		if c.Levels == nil && (c.Min == nil || c.Max == nil) && (s.Reading >= typedReading || !c.omitsZero()) {
			return nil, fmt.Errorf(`%s: %w: %s lacks "min" or "max": give the range of its values, or list its words in "levels"`, path, ErrSchema, Printable(c.title()))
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

// outsideRanges returns a note for each numeric column whose scaled values in d suggest another unit than the schema's.
func (s *Schema) outsideRanges(d *Examples) (notes []string) {
	const near, far = 0.1, 10 // These distances from the range are multiples of its width.
	values, at := make([]float32, d.N), 0
	for i := range s.Columns {
		c := &s.Columns[i]
		if at += c.width(); c.Levels != nil || c.width() > 1 || c.Min == c.Max {
			continue
		}
		for row := range values {
			values[row] = d.X[row*d.Dim+at-1]
		}
		slices.Sort(values)
		text := func(x float32) string {
			value := c.Base + float64(c.Min) + float64(x)*(float64(c.Max)-float64(c.Min))
			if c.Written != nil && c.Written.Date != "" && c.Written.Date != timesOfDay {
				return asTime(value).Format("2006-01-02")
			}
			return fmt.Sprintf("%.5g", value)
		}
		for _, x := range []struct {
			name          string
			value, margin float32
		}{{"median", values[d.N/2], near}, {"smallest value", values[0], far}, {"largest value", values[d.N-1], far}} {
			if x.value < -x.margin || x.value > 1+x.margin {
				notes = append(notes, Printable(fmt.Sprintf("%s: the %s is %s, far outside the schema's range of %s to %s: check the column's unit",
					c.title(), x.name, text(x.value), text(0), text(1))))
				break
			}
		}
	}
	return notes
}
