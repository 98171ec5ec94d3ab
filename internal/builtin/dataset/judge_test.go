package dataset

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"tributary/internal/base/reading"
)

// firstColumn returns the values that a model gets from the first of its columns.
func firstColumn(s *Schema, in io.Reader, o FileOptions) (values []float64, err error) {
	r, err := s.NewReaderWith(in, o)
	for x := make([]float32, s.Dim()); err == nil; {
		if _, err = r.Next(x); err == nil {
			values = append(values, s.Columns[0].Base+r.features[0].undo(x[0]))
		}
	}
	if err == io.EOF {
		err = nil
	}
	return values, err
}

func opened(t *testing.T, text string) *os.File {
	f, err := os.Open(siteFile(t, text))
	check(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestNotationOfNewRows(t *testing.T) {
	trained := func(separator string, s Source, rows ...string) *Schema {
		text := table(40, "kg|width|y\n", func(i int) string { return fmt.Sprintf("%s|%d", rows[i%len(rows)], i%3%2) })
		return schemaOf(t, strings.ReplaceAll(text, "|", separator), s)
	}
	german := trained(";", Source{}, "1.903,6|0,5", "2,5|1,5")
	stored := trained(";", Source{Rules: reading.Stored(7)}, "1.903,6|0,5", "2,5|1,5")
	commas := trained(";", Source{}, "1903,6|0,5", "2,5|1,5")
	english := trained(",", Source{}, "1903.6|0.5", "2.5|1.5")
	pointsBetweenSemicolons := trained(";", Source{}, "1903.6|0.5", "2.5|1.5")
	mixed := trained(";", Source{}, "1.903,6|0.5", "2,5|1.5")
	percent := trained(",", Source{}, "90%|1", "2%|2")
	days := trained(",", Source{}, "25/01/1970|1", "02/03/1970|2")
	const day = 24 * 60 * 60
	for _, c := range []struct {
		schema          *Schema
		text, decimal   string
		want            []float64
		refusal, stream string // stream is the refusal of the same rows in a stream, if that differs.
	}{
		{schema: german, text: "kg;width\n2.500;1\n", want: []float64{2500}},
		{schema: german, text: "kg;width\n2.500;0,3\n2,500;1\n", want: []float64{2500, 2.5}},
		{schema: german, text: "kg\twidth\n2.500\t1\n", want: []float64{2500}},
		{schema: stored, text: "kg;width\n2.500;1\n", want: []float64{2500}},
		{schema: stored, text: "kg;width\n−2.500;1\n２．５００;1\n", want: []float64{-2500, 2500}},
		{schema: mixed, text: "kg;width\n2.500;0.3\n", want: []float64{2500}},
		{schema: german, text: "kg,width\n2.500,0.3\n", want: []float64{2.5}},
		{schema: stored, text: "kg,width\n2.500,0.3\n", want: []float64{2.5}},
		{schema: german, text: "kg,width\n2.500,1\n12.25,1\n", want: []float64{2.5, 12.25}, stream: "the file's separator, a comma"},
		{schema: german, text: "kg;width\n2.500;1\n3;0.3\n", want: []float64{2.5, 3}, stream: "an earlier row"},
		{schema: german, text: "kg,width\n\"1,400\",1\n\"1,903.5\",1\n", want: []float64{1400, 1903.5}, stream: "--decimal point or comma"},
		{schema: german, text: "kg,width\n2.500,1\n", refusal: "--decimal point or comma decides"},
		{schema: german, text: "kg,width\n2.500,1\n", decimal: DecimalPoint, want: []float64{2.5}},
		{schema: german, text: "kg,width\n2.500,1\n", decimal: DecimalComma, want: []float64{2500}},
		{schema: german, text: "kg;width;other\n2.500;1;0.25\n", refusal: `"0.25" in another column`},
		{schema: german, text: "kg;width\n0,5;1\n0.5;1\n2.500;1\n", refusal: "the file has both"},
		{schema: german, text: `{"kg": 2.500, "width": 1} {"kg": "2.500", "width": 1}`, want: []float64{2.5, 2500}},
		{schema: commas, text: "kg,width\n2.500,1\n", want: []float64{2.5}},
		{schema: commas, text: "kg;width\n1.400;0,5\n", want: []float64{1400}},
		{schema: english, text: "kg,width\n2.500,1\n\"1,400\",1\n", want: []float64{2.5, 1400}},
		{schema: english, text: "kg;width\n1.400;0,5\n1.903,5;1\n", want: []float64{1400, 1903.5}},
		{schema: english, text: "kg;width\n1.400;1\n", refusal: "the file's separator, a semicolon"},
		{schema: english, text: "kg\twidth\n1,400\t1\n", refusal: "had no commas"},
		{schema: english, text: "kg\twidth\n1.400\t1\n", want: []float64{1.4}},
		{schema: pointsBetweenSemicolons, text: "kg;width\n1.400;1\n", want: []float64{1.4}},
		{schema: percent, text: "kg,width\n0.9%,1\n44,1\n0,1\n", want: []float64{0.9, 44, 0}},
		{schema: percent, text: "kg,width\n0.9,1\n", refusal: "0.9 may be 0.9% or 90%"},
		{schema: percent, text: `{"kg": -1, "width": 1}`, refusal: "write it with a % sign"},
		{schema: days, text: "kg,width\n01/02/1970,1\n", want: []float64{31 * day}},
		{schema: days, text: "kg,width\n01/02/1970,1\n01/25/1970,1\n", want: []float64{day, 24 * day}, stream: "an earlier row"},
	} {
		o := FileOptions{Decimal: c.decimal}
		for refusal, in := range map[*string]io.Reader{&c.refusal: opened(t, c.text), &c.stream: strings.NewReader(c.text)} {
			got, err := firstColumn(c.schema, in, o)
			if want := cmp.Or(*refusal, c.refusal); want != "" {
				if !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("%q from %T: got %v, %v, want a refusal with %q", c.text, in, got, err, want)
				}
			} else if err != nil || !slices.EqualFunc(got, c.want, func(a, b float64) bool { return math.Abs(a-b) < 1e-3*max(1, b/1000) }) {
				t.Errorf("%q from %T: got %v, %v, want %v", c.text, in, got, err, c.want)
			}
		}
	}
}

func TestSiteFollowsTheProofInAnotherColumn(t *testing.T) {
	schema := writtenSchema(t, t.TempDir(), "north", "kg;width;y\n1.903,6;0,5;a\n2,5;1,5;b\n", Source{}).Schema
	want, _, err := schema.ReadExamples(siteFile(t, "kg;width;y\n2,5;0,7;a\n"), SiteOptions{})
	check(t, err)
	for _, text := range []string{"kg,width,y\n2.500,0.7,a\n", "kg,width,y\n2.5 kg,0.7,a\n"} {
		if got, notes, err := schema.ReadExamples(siteFile(t, text), SiteOptions{}); err != nil || !slices.Equal(got.X, want.X) || !strings.Contains(fmt.Sprint(notes), "is read as 2.5") {
			t.Errorf("%q: got %+v, %q, %v, want %v", text, got, notes, err, want.X)
		}
	}
	open := siteFile(t, "kg,width,y\n2.500,1,a\n")
	if _, _, err := schema.ReadExamples(open, SiteOptions{}); !strings.Contains(fmt.Sprint(err), "--decimal") {
		t.Errorf("got %v", err)
	}
	if got, _, err := schema.ReadExamples(open, SiteOptions{Decimal: DecimalPoint}); err != nil || got.X[0] != want.X[0] {
		t.Errorf("with the decimal point: got %+v, %v", got, err)
	}
}

// The digest of a job with a schema covers the values that the schema gives its rows.
func TestStoredJobKeepsItsReadingOfASchema(t *testing.T) {
	schema := siteFile(t, schemaText(t, writtenSchema(t, t.TempDir(), "north", "share,city,y\n10%,Oslo,a\n90%,Rome,b\n", Source{}).Schema))
	s := Source{Name: "csv", Path: siteFile(t, table(20, "share,city,y\n", func(i int) string { return "0.5,OSLO," + "ab"[i%2:][:1] })), SchemaFile: schema}
	if _, err := s.Load(1); !strings.Contains(fmt.Sprint(err), "write it with a % sign") {
		t.Errorf("a new job: got %v", err)
	}
	s.Rules = reading.Stored(7)
	if set, err := s.Load(1); err != nil || set.Train.X[1] != 0.5 {
		t.Errorf("a stored job: got %+v, %v, want the mean for OSLO", set, err)
	}
}

func TestWideNumbersFollowTheirColumn(t *testing.T) {
	rows := func(cells ...string) string {
		return table(20, "pay;y\n", func(i int) string { return fmt.Sprint(cells[i%len(cells)], ";", i%2) })
	}
	wide, plain := rows("−1.400", "４．０３０", "2.300,5"), rows("-1400", "4030", "2300,5")
	if got := mustDescribe(t, "wide", wide, Source{}); got.Digest != mustDescribe(t, "plain", plain, Source{}).Digest {
		t.Errorf("got %s", got.Line())
	}
}
