package dataset

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"fmt"
	"os"
	"slices"
	"strings"
)

// SharedSchema returns the schema by which federated clients convert rows to the same examples as s has. It adds the
// means of the training part, if the schema of s has none, because clients replace missing cells by them.
func (s *Set) SharedSchema() *Schema {
	shared := *s.Schema
	if shared.Filled || shared.Format != "csv" {
		return &shared
	}
	features, sums := shared.features(), make([]float64, s.Train.Dim)
	for i, x := range s.Train.X {
		sums[i%len(sums)] += float64(x)
	}
	shared.Filled, shared.Columns = true, slices.Clone(shared.Columns)
	j := 0
	for i := range shared.Columns {
		for c, end := &shared.Columns[i], j+shared.Columns[i].width(); j < end; j++ {
			c.Mean = append(c.Mean, float32(features[j].offset+float64(sums[j]/float64(s.Train.N)*features[j].unit)))
		}
	}
	return &shared
}

// WriteParts writes a CSV file for each of the parts, which list training examples of s. from is the data frame that s was
// loaded from. A file has the label and the used columns, with the cells as the data frame has them. WriteParts reads each
// file back, and fails unless a client with [Set.SharedSchema] gets exactly the part's examples from it.
func (s *Set) WriteParts(from Source, parts [][]int, path func(part int) string) error {
	rows, separator, err := s.trainingRows(from)
	if err != nil {
		return err
	}
	header, shared := make([]string, s.Schema.Cells), s.SharedSchema()
	var columns []int
	for _, c := range append([]Column{s.Schema.Label}, s.Schema.Columns...) {
		header[c.At], columns = c.Name, append(columns, c.At)
	}
	slices.Sort(columns)
	for i, part := range parts {
		var lines [][]string
		if s.Schema.Header {
			lines = append(lines, cellsAt(header, columns))
		}
		for _, example := range part {
			if row := rows[example]; s.Schema.Header {
				lines = append(lines, cellsAt(row, columns))
			} else { // Without names, a column is known by its position.
				lines = append(lines, row)
			}
		}
		var text bytes.Buffer
		w := csv.NewWriter(&text)
		w.Comma = separator
		if err := cmp.Or(w.WriteAll(lines), os.WriteFile(path(i), text.Bytes(), 0o644)); err != nil {
			return err
		}
		got, _, err := shared.ReadExamples(path(i), SiteOptions{AcceptLoss: true})
		if err != nil {
			return err
		}
		x, y := make([]float32, len(part)*s.Train.Dim), make([]int32, len(part))
		if s.Train.Gather(part, x, y); !slices.Equal(x, got.X) || !slices.Equal(y, got.Y) {
			return fmt.Errorf("%s does not read back as the rows that it was written from: convert %s to CSV with a header and plain numbers", path(i), from.Path)
		}
	}
	return nil
}

func cellsAt(row []string, columns []int) []string {
	cells := make([]string, len(columns))
	for i, at := range columns {
		cells[i] = row[at]
	}
	return cells
}

// trainingRows returns the cells of each training example, and the separator with which their numbers read the same. It
// finds the rows by their features, because loading may have left out some.
func (s *Set) trainingRows(from Source) (rows [][]string, separator rune, err error) {
	dim := s.Train.Dim
	r, err := s.Schema.eachRow(&from, true, func(r *Reader, row Row, x []float32) error {
		if k := len(rows); k < s.Train.N && row.Missing == "" && row.Class >= 0 && s.Schema.label(row) == s.Train.Y[k] && slices.Equal(x, s.Train.X[k*dim:(k+1)*dim]) {
			rows = append(rows, slices.Clone(r.last))
		}
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	if len(rows) < s.Train.N {
		return nil, 0, fmt.Errorf("training example %d is no row of %s as it stands: split a regular file, for a job that does not alter its data", len(rows), from.Path)
	}
	if separator = cmp.Or(r.separator, ','); !strings.ContainsRune(commonSeparators, separator) {
		separator = '\t' // It is detected, and suggests no decimal mark.
	}
	return rows, separator, nil
}
