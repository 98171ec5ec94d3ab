package dataset

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// errChanged: the two passes over a file saw different things.
var errChanged = errors.New("the file changed while it was read: try again")

// readCSV reads the data frame that open returns.
func (s *Source) readCSV(open opener, sum *Summary) (*Examples, *Schema, error) {
	data, err := s.openDataFile(open)
	if err != nil {
		return nil, nil, err
	}
	return s.readDataFile(data, sum)
}

// readWithLineEnds is like readDataFile, but it first tries a file that has both CR and LF as if only LF ended its lines.
// Releases up to 0.5.0 did that, and a file that can be read in that way keeps its digest.
func (s *Source) readWithLineEnds(data *dataFile, sum *Summary) (*Examples, *Schema, error) {
	if data.hasCRLines {
		earlier, trial := *data, *sum
		earlier.keepsCR = true
		if d, schema, err := s.readDataFile(&earlier, &trial); err == nil {
			*sum = trial
			sum.Notes = append(sum.Notes, "carriage returns are read as part of cells: if they end lines, save the file with one kind of line end")
			return d, schema, nil
		}
	}
	return s.readDataFile(data, sum)
}

// readDataFile reads a data frame in two passes: what its columns are, then the numbers,
// each at its place. Values are as in the file; what is missing is NaN.
func (s *Source) readDataFile(data *dataFile, sum *Summary) (*Examples, *Schema, error) {
	v, err := s.look(data)
	if err != nil {
		return nil, nil, err
	}
	sum.Header, sum.Label, sum.Rows = v.header, v.title(v.label), v.rows
	if sum.Separator = separatorName(v.separator); data.format != formatCSV {
		sum.Format, sum.Separator = data.format, ""
	}
	if v.blank > 0 {
		sum.skip(v.blank, "empty rows")
	}
	sum.Notes, sum.converted = append(sum.Notes, v.notes...), v.notes
	schema, err := s.schema(v, sum)
	if err != nil {
		return nil, nil, err
	}
	if err := s.checkDensity(data, v.rows, schema.Dim()); err != nil {
		return nil, nil, err
	}
	if data.format == formatCSV && !s.Rules.TrustsSchemaNotation {
		schema.Separator = string(v.separator)
	}
	r, err := s.rows(data)
	if err != nil {
		return nil, nil, err
	}
	defer r.close()
	d := schema.newExamples("")
	d.X, d.Y = make([]float32, v.rows*d.Dim), make([]int32, v.rows)
	owners := map[string]int32{}
	owner, _ := s.owner(v) // schema has reported what is wrong
	if owner >= 0 {
		d.Owner = make([]int32, v.rows)
	}
	columns, _ := s.named(v) // schema has reported what is wrong
	enc := schema.encoder(v.plain, s.Rules)
	asText := []int{v.label} // The columns whose cells are needed as text even if the file stores numbers.
	if owner >= 0 {
		asText = append(asText, owner)
	}
	for _, c := range columns {
		asText = append(asText, c.at)
	}
	for _, c := range schema.Columns {
		if c.Levels != nil && r.numbers != nil {
			asText = append(asText, c.At)
		}
		if s := &v.columns[c.At].dates; s.dates > 0 && (c.Written == nil || c.Written.Date == "" || c.Written.Date == timesOfDay) {
			asText = append(asText, c.At) // A given schema expects no dates there.
		}
	}
	if v.header {
		if _, err := r.next(); err == io.EOF {
			return nil, nil, errChanged
		} else if err != nil {
			return nil, nil, err
		}
		r.header = v.headerFilter(r)
	}
	rest := r.readAhead()
	defer rest.stop()
	enc.numbers = rest.numbers
	unlabelled, holes := 0, 0
	for {
		cells, err := rest.next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, err
		}
		if d.N == v.rows || len(cells) != len(v.columns) {
			return nil, nil, errChanged
		}
		if schema.Regression && rest.spell(cells, v.label) {
			cells[v.label] = schema.Label.inNotation(cells[v.label])
		}
		for _, i := range asText {
			rest.spell(cells, i)
		}
		at, err := enc.encode(cells, d.X[d.N*d.Dim:(d.N+1)*d.Dim])
		if err != nil {
			return nil, nil, errors.Join(errChanged, err)
		}
		label := cells[v.label]
		switch c, ok := enc.unscaledLabel(label); {
		case !ok && enc.lacks(label):
			unlabelled++
		case !ok:
			return nil, nil, errChanged
		case at >= 0 && s.Missing == MissingDrop:
			holes++
		default:
			d.Y[d.N] = c
			if owner >= 0 {
				id, known := owners[cells[owner]]
				if !known {
					id = int32(len(owners))
					owners[strings.Clone(cells[owner])] = id
				}
				d.Owner[d.N] = id
			}
			for i := range columns {
				if err := columns[i].add(cells); err != nil {
					return nil, nil, errors.Join(errChanged, err)
				}
			}
			d.N++
		}
	}
	if d.N+unlabelled+holes != v.rows || enc.unknown > 0 {
		return nil, nil, errChanged
	}
	if unlabelled > 0 {
		sum.skip(unlabelled, "rows without a label")
	}
	if holes > 0 {
		sum.skip(holes, "rows with missing cells")
	}
	d.X, d.Y = d.X[:d.N*d.Dim], d.Y[:d.N]
	if owner >= 0 {
		d.Owner = d.Owner[:d.N]
		if a, b := alike(slices.Collect(maps.Keys(owners))); a != b {
			sum.Notes = append(sum.Notes, fmt.Sprintf("%s has %+q and %+q: they look alike, and are different owners", v.title(owner), a, b))
		}
	}
	for i := range columns {
		d.Beside = append(d.Beside, columns[i].beside)
		if len(columns[i].words) > 0 {
			sum.Numbered = append(sum.Numbered, columns[i].beside.Name)
		}
	}
	return d, schema, nil
}
