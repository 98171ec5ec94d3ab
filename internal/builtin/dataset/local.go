package dataset

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Schema reads all rows of a data frame or libsvm file and returns the schema that federated clients share: the columns with
// their ranges, words and means. It contains no row. The summary is the one that [Source.Describe] returns.
func (s Source) Schema() (*Schema, *Summary, error) {
	set, sum, err := s.fitted()
	if err != nil {
		return nil, sum, err
	}
	return set.Schema, sum, sum.Doubt()
}

// fitted reads all rows, and fits their schema to them. The examples are not scaled.
func (s *Source) fitted() (*Set, *Summary, error) {
	sum := &Summary{}
	set, err := s.read(sum)
	if err != nil {
		return nil, sum, s.explain(err)
	}
	set.Schema.Filled = set.Schema.Format == "csv"
	s.fit(set.Schema, set.Train)
	return set, sum, nil
}

// NoExamples returns a data set that has the shape of s and no examples.
func (s *Schema) NoExamples() (*Set, error) {
	sum, err := digest(s)
	return &Set{Train: s.newExamples(""), Test: s.newExamples(""), Schema: s, Digest: sum}, err
}

// SiteOptions say how a federated client reads its file.
type SiteOptions struct {
	// Missing is as in [Source], except that it defaults to [MissingMean]. Means are those of the schema.
	Missing string
	// Decimal and Encoding are as in [Source].
	Decimal, Encoding string
	// AcceptLoss reads the file even if the schema drops a class, most words of a column, or a column that varies.
	AcceptLoss bool
}

// ReadExamples reads the file of one federated client, whose columns s defines. A word that s does not list counts as a
// missing cell. The notes report everything that was replaced or left out.
func (s *Schema) ReadExamples(path string, o SiteOptions) (d *Examples, notes []string, err error) {
	from := FileOptions{Decimal: o.Decimal, Encoding: o.Encoding}.source(siteSettings)
	from.Path, from.Missing = path, o.Missing
	return s.readExamples(from, o.AcceptLoss)
}

func (s *Schema) readExamples(from *Source, acceptLoss bool) (d *Examples, notes []string, err error) {
	path, missing, own := from.Path, from.Missing, s
	if from.Rules.TrustsSchemaNotation {
		own, notes = s.withNotationOf(from)
	}
	strict := *own
	strict.Filled = s.Filled && (missing == "" || missing == MissingMean)
	d = s.newExamples(filepath.Base(path))
	var unlabelled, unknown, incomplete int
	var unknownLabel string
	r, err := strict.eachRow(from, acceptLoss, func(r *Reader, row Row, x []float32) error {
		switch {
		case row.Class < 0 && row.Label == "":
			unlabelled++
		case row.Class < 0:
			unknown++
			keep(&unknownLabel, row.Label)
		case row.Missing != "" && missing == MissingDrop:
			incomplete++
		case row.Missing != "":
			return fmt.Errorf("line %d, %s: the cell is missing, or is a word that the schema lacks: correct it, or submit the job with data.missing: mean or drop",
				row.Line, row.Missing)
		default:
			d.X, d.Y, d.N = append(d.X, x...), append(d.Y, s.label(row)), d.N+1
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	if notes = slices.Concat(notes, r.Notes, r.replaced(), r.constants.notes(s.FeatureNames())); d.N > 0 && s.Format == "csv" {
		notes = append(notes, s.outsideRanges(d)...)
	}
	valid := "one of " + list(s.Classes, 10)
	if s.Regression {
		valid = "a number in the schema's notation"
	}
	for _, left := range []struct {
		rows int
		why  string
	}{
		{unlabelled, "no label in " + s.Label.title()},
		{unknown, fmt.Sprintf("a label such as %.40q, which is not %s", unknownLabel, valid)},
		{incomplete, "missing cells"},
	} {
		if left.rows > 0 {
			notes = append(notes, Printable(fmt.Sprintf("%d rows are left out because they have %s", left.rows, left.why)))
		}
	}
	switch lacks := r.absentKeys(); {
	case d.N == 0 && unknown+incomplete == 0 && unlabelled > 0:
		err = fmt.Errorf("%s, which has the label, is not there or is empty: add it", s.Label.title())
	case d.N == 0 && unknown+incomplete > 0:
		err = fmt.Errorf("no row can be used: %s", notes[len(notes)-1])
	case d.N == 0:
		err = errors.New("the file has no rows")
	case len(lacks) > 0:
		err = fmt.Errorf("the model needs columns that are not there: %s", list(lacks, 20))
	case acceptLoss:
		return d, notes, nil
	default:
		if err = r.checkLoss(unknown, unknownLabel); err == nil {
			return d, notes, nil
		}
	}
	return nil, nil, fmt.Errorf("%w: %s: %w", ErrFormat, path, printableError{err})
}

// eachRow calls f for every row of a file, with the row's features. Unknown words count as missing cells.
func (s *Schema) eachRow(from *Source, acceptLoss bool, f func(r *Reader, row Row, x []float32) error) (*Reader, error) {
	file, err := os.Open(from.Path)
	if err != nil {
		return nil, err
	}
	defer file.Close() // The file is only read.
	r, err := s.newReader(file, from, false)
	if err == nil {
		r.constants = s.watchConstants()
	}
	if err == nil && r.enc != nil {
		r.enc.unknownIsMissing, r.enc.acceptsLoss = true, acceptLoss
	}
	if err == nil && r.judge != nil {
		r.judge.takesUnits = true
	}
	for x := make([]float32, s.Dim()); err == nil; {
		var row Row
		if row, err = r.Next(x); err == nil {
			err = f(r, row, x)
		}
	}
	if err != io.EOF {
		return nil, fmt.Errorf("%w: %s: %w", ErrFormat, from.Path, printableError{err})
	}
	return r, nil
}

// checkLoss returns an error if the schema has dropped a class, most words of a column, or a column that varies. The
// file had the given number of rows with a label that the schema lacks, such as label.
func (r *Reader) checkLoss(rows int, label string) error {
	s := r.enc.schema
	var lost []string
	if rows > 0 && !s.Regression {
		lost = append(lost, fmt.Sprintf("%d rows of classes that it lacks, such as %.40q", rows, label))
	}
	for i, seen := range r.enc.columns {
		if 2*seen.unknown > seen.words {
			lost = append(lost, fmt.Sprintf("%d of the %d words in %s, such as %.40q", seen.unknown, seen.words, s.Columns[i].title(), seen.example))
		}
	}
	remedy := "write the schema from rows that have them"
	if s.Format == "csv" { // In libsvm, it is usual that a sample lacks some features.
		remedy = "have the operator combine this site's schema with the others"
		if names := r.constants.lost(s.FeatureNames()); names != nil {
			lost = append(lost, fmt.Sprintf("the values of %s, which it has as constant", list(names, 10)))
		}
	}
	if lost == nil {
		return nil
	}
	return fmt.Errorf("the job's schema would drop %s: %s, or train without them by adding --accept-loss", strings.Join(lost, ", and "), remedy)
}

// replaced returns a note for each column in which the rows so far had unknown words or missing cells.
func (r *Reader) replaced() (notes []string) {
	if r.enc == nil {
		return nil
	}
	for i, seen := range r.enc.columns {
		c := &r.enc.schema.Columns[i]
		if seen.unknown > 0 {
			notes = append(notes, Printable(fmt.Sprintf("%s: %d cells count as missing because they are words such as %.40q, and the schema has %s",
				c.title(), seen.unknown, seen.example, list(c.Levels, 5))))
		}
		if n := seen.missing - seen.unknown; n > 0 && r.enc.schema.Filled {
			notes = append(notes, Printable(fmt.Sprintf("%s: %d missing cells are replaced by the mean in the schema", c.title(), n)))
		}
	}
	return append(notes, r.missingPercentSigns()...)
}

// absentKeys returns the columns that none of the JSON objects so far had.
func (r *Reader) absentKeys() (names []string) {
	if r.keys == nil {
		return nil
	}
	for i := range r.enc.schema.Columns {
		if key := r.enc.schema.Columns[i].key(); !r.keys[key] {
			names = append(names, key)
		}
	}
	return names
}
