package dataset

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// givenSchema returns the schema in s.SchemaFile, or nil if s names none.
func (s *Source) givenSchema() (*Schema, error) {
	if s.SchemaFile == "" {
		return nil, nil
	}
	text, err := ReadSchemaFile(s.SchemaFile)
	if err != nil {
		return nil, err
	}
	schema, err := DecodeSchema(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: write it with tributary data sample.csv -o schema.json", s.SchemaFile, err)
	}
	if s.Regression && !schema.Regression {
		return nil, fmt.Errorf("%s has classes, and data.regression is set: write it again with tributary data --regression", s.SchemaFile)
	}
	if s.ByRange {
		schema = schema.ByRange()
	}
	return schema, nil
}

// useGivenSchema replaces the schema that was derived from the rows of set by the given one, and reads the
// examples again with it. Each row keeps its client and its side columns.
func (s *Source) useGivenSchema(set *Set, schema *Schema) error {
	switch {
	case s.Unlabelled || s.Lists || s.Target != "":
		return errors.New("it describes labelled rows of one file, and this objective reads others: leave it out")
	case schema.Format != set.Schema.Format || schema.Label.Name != set.Schema.Label.Name:
		return fmt.Errorf("%s describes %s with the label %.40q, and the job reads %s with the label %.40q: correct data.label, or write the schema again",
			s.SchemaFile, schema.Format, schema.Label.Name, set.Schema.Format, set.Schema.Label.Name)
	}
	for _, c := range schema.Columns {
		if c.Name != "" && !slices.ContainsFunc(set.Schema.Columns, func(used Column) bool { return used.Name == c.Name }) {
			return fmt.Errorf("%s has the column %.40q, which is no feature of this job: write the schema with --ignore %.40[2]q", s.SchemaFile, c.Name)
		}
	}
	examples, notes, err := schema.readExamples(s, true) // The notes report what is lost.
	if err != nil {
		return err
	}
	if examples.N != set.Train.N {
		return fmt.Errorf("%s fits %d of the %d rows of %s (%s): remove the others, or extend the schema",
			s.SchemaFile, examples.N, set.Train.N, s.Path, strings.Join(notes, "; "))
	}
	examples.Owner, examples.Beside = set.Train.Owner, set.Train.Beside
	set.Train, set.Schema, set.Summary.SchemaNotes = examples, schema, notes
	set.Digest, err = digest(schema, examples)
	return err
}
