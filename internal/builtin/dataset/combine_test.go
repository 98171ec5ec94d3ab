package dataset

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"tributary/internal/base/reading"
)

// fataler is what a test and a case of a property test share.
type fataler interface {
	Helper()
	Fatal(args ...any)
}

func check(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func jsonOf(t fataler, x any) string {
	t.Helper()
	b, err := json.Marshal(x)
	check(t, err)
	return string(b)
}

// writtenSchema writes a site's table and its schema into dir, and returns the schema as the operator reads it.
func writtenSchema(t fataler, dir, name, text string, s Source) *SiteSchema {
	t.Helper()
	s.Name, s.Path = "csv", filepath.Join(dir, name+".csv")
	check(t, os.WriteFile(s.Path, []byte(text), 0o644))
	site, _, err := s.SiteSchema()
	check(t, err)
	return reread(t, filepath.Join(dir, name+".json"), jsonOf(t, site))
}

func reread(t fataler, path, text string) *SiteSchema {
	t.Helper()
	check(t, os.WriteFile(path, []byte(text), 0o644))
	site, err := ReadSiteSchema(path)
	check(t, err)
	site.Path = filepath.Base(path)
	return site
}

// cellKinds draw a cell of a row with the given category.
var cellKinds = []func(r *rand.Rand, category int) string{
	func(r *rand.Rand, k int) string { return fmt.Sprintf("%.4f", float64(10*k)+r.NormFloat64()) },
	func(r *rand.Rand, _ int) string { return fmt.Sprint(r.IntN(2000) - 500) },
	func(r *rand.Rand, k int) string { return fmt.Sprint(1700000000 + 40*k + r.IntN(30)) },
	func(_ *rand.Rand, k int) string { return fmt.Sprint(1700000001 + k) },
	func(_ *rand.Rand, k int) string { return fmt.Sprint(k % 2) },
	func(*rand.Rand, int) string { return "0.1" },
	func(r *rand.Rand, k int) string { return fmt.Sprintf("%d kg", 50+k+r.IntN(40)) },
	func(r *rand.Rand, k int) string { return fmt.Sprintf("2024-%02d-%02d", 1+k, 1+r.IntN(28)) },
	func(r *rand.Rand, k int) string { return fmt.Sprintf("ward %c", 'a'+2*k+r.IntN(4)) },
	func(r *rand.Rand, k int) string {
		return []string{"caf\u00e9", "cafe\u0301", "bar"}[max(k%2, 2*r.IntN(2))]
	},
}

// labelKinds are like cellKinds. The first two are classes.
var labelKinds = []func(r *rand.Rand, category int) string{
	func(r *rand.Rand, _ int) string { return []string{"ill", "well", "Well", "gone"}[r.IntN(4)] },
	func(r *rand.Rand, _ int) string { return []string{"2", "10", "-1", "10.0"}[r.IntN(4)] },
	cellKinds[0], cellKinds[2], cellKinds[3],
}

// drawnTable has rows whose first cells are the label, a category and a number, and says which site has each row.
type drawnTable struct {
	names  []string
	rows   [][]string
	siteOf []int
	source Source
}

func drawTable(t *rapid.T, sites int) *drawnTable {
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	kinds := rapid.SliceOfN(rapid.IntRange(0, len(cellKinds)-1), 1, 6).Draw(t, "columns")
	label := rapid.IntRange(0, len(labelKinds)-1).Draw(t, "label")
	by := rapid.SampledFrom([]string{"chance", "label", "category"}).Draw(t, "split by")
	gaps := rapid.SampledFrom([]float64{0, 0.1, 0.6}).Draw(t, "share of missing cells")
	d := &drawnTable{names: []string{"y", "region", "x"}, source: Source{Name: "csv", Label: "y", Regression: label >= 2,
		ByRange: rapid.Bool().Draw(t, "by range"),
		Missing: rapid.SampledFrom([]string{MissingMean, MissingMean, MissingDrop}).Draw(t, "missing")}}
	for i := range kinds {
		d.names = append(d.names, fmt.Sprint("c", i))
	}
	blind := rapid.IntRange(-1, sites).Draw(t, "site without a value in c0")
	var labels []string
	for i := range rapid.IntRange(40, 120).Draw(t, "rows") {
		category := i % sites
		row := []string{labelKinds[label](r, category), fmt.Sprint("r", category), cellKinds[1](r, category)}
		if !slices.Contains(labels, row[0]) {
			labels = append(labels, row[0])
		}
		site := map[string]int{"chance": r.IntN(sites), "label": slices.Index(labels, row[0]) % sites, "category": category}[by]
		for j, kind := range kinds { // The first rows are complete, so that dropping the others leaves a table.
			if row = append(row, cellKinds[kind](r, category)); i >= 16 && r.Float64() < gaps || j == 0 && site == blind {
				row[len(row)-1] = ""
			}
		}
		d.rows, d.siteOf = append(d.rows, row), append(d.siteOf, site)
	}
	return d
}

// text returns the rows of a site, or of all for -1, with the columns in the given order.
func (d *drawnTable) text(site int, order []int) string {
	lines := []string{strings.Join(cellsAt(d.names, order), ",")}
	for i, row := range d.rows {
		if site < 0 || d.siteOf[i] == site {
			lines = append(lines, strings.Join(cellsAt(row, order), ","))
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// featureValues returns the values that a schema gives the rows of a file, by the name of their feature. The label is "".
func featureValues(t fataler, s *Schema, path string) map[string][]float64 {
	d, _, err := s.ReadExamples(path, SiteOptions{Missing: MissingMean})
	check(t, err)
	values, names := map[string][]float64{}, s.FeatureNames()
	for i, x := range d.X {
		values[names[i%d.Dim]] = append(values[names[i%d.Dim]], float64(x))
	}
	for i, y := range d.Y {
		if values[""] = append(values[""], float64(y)); d.Continuous {
			values[""][i] = float64(d.Number(i))
		}
	}
	return values
}

func wantSameEncoding(t *rapid.T, got, want *Schema, path string) {
	if !slices.Equal(got.Classes, want.Classes) || got.Dim() != want.Dim() || got.Reading != want.Reading {
		t.Fatalf("got %s, want %s", jsonOf(t, got), jsonOf(t, want))
	}
	near := func(a, b float64) bool { return math.Abs(a-b) <= 1e-4*max(1, math.Abs(b)) }
	for _, pair := range [][2]*Schema{{got, want}, {got.ByRange(), want.ByRange()}} { // The latter compares the ranges.
		values := featureValues(t, pair[0], path)
		for name, x := range featureValues(t, pair[1], path) {
			if !slices.EqualFunc(values[name], x, near) {
				t.Fatalf("%q is %v, want %v\ngot  %s\nwant %s", name, values[name], x, jsonOf(t, got), jsonOf(t, want))
			}
		}
	}
}

func TestCombinedSchemaEqualsThePooledOne(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		count := rapid.IntRange(2, 8).Draw(t, "sites")
		d := drawTable(t, count)
		var order []int
		for i := range d.names {
			order = append(order, i)
		}
		pooled := writtenSchema(t, dir, "all", d.text(-1, order), d.source)
		shuffle := rapid.Bool().Draw(t, "other orders of columns")
		var sites []*SiteSchema
		for _, site := range slices.Compact(slices.Sorted(slices.Values(d.siteOf))) {
			if shuffle {
				order = rapid.Permutation(order).Draw(t, "order")
			}
			sites = append(sites, writtenSchema(t, dir, fmt.Sprint(site), d.text(site, order), d.source))
		}
		combined, err := CombineSchemas(sites...)
		keepsGaps := func(s *SiteSchema) bool { return len(s.Schema.Columns) < len(pooled.Schema.Columns) && s.Rows() > 0 }
		if d.source.Missing == MissingDrop && slices.ContainsFunc(sites, keepsGaps) {
			if !strings.Contains(fmt.Sprint(err), "--missing mean") {
				t.Fatalf("a site would lose all its rows: got %v", err)
			}
			return
		}
		check(t, err)
		combined = reread(t, filepath.Join(dir, "combined.json"), jsonOf(t, combined))
		wantSameEncoding(t, combined.Schema, pooled.Schema, filepath.Join(dir, "all.csv"))
		if combined.Rows() != pooled.Rows() || !shuffle && !slices.Equal(combined.Schema.FeatureNames(), pooled.Schema.FeatureNames()) {
			t.Fatalf("got %s, want %s", jsonOf(t, combined), jsonOf(t, pooled))
		}

		sites = rapid.Permutation(sites).Draw(t, "order of files")
		if again, err := CombineSchemas(sites...); err != nil || jsonOf(t, again) != jsonOf(t, combined) {
			t.Fatalf("another order gives %s, %v, want %s", jsonOf(t, again), err, jsonOf(t, combined))
		}
		if len(sites) > 1 {
			others, err := CombineSchemas(sites[1:]...)
			check(t, err)
			late, err := CombineSchemas(reread(t, filepath.Join(dir, "others.json"), jsonOf(t, others)), sites[0])
			check(t, err)
			wantSameEncoding(t, late.Schema, pooled.Schema, filepath.Join(dir, "all.csv"))
		}
	})
}

func TestSitesThatReadDifferentlyAreRefused(t *testing.T) {
	const plain = "x,w,y\n1,a,0\n2,b,1\n"
	words := func(from int) string {
		return table(40, "x,w,y\n", func(i int) string { return fmt.Sprintf("1,w%c%c,0", 'a'+(from+i)/26, 'a'+(from+i)%26) })
	}
	for _, c := range []struct {
		north, south string
		source       Source // of south
		want         string
	}{
		{plain, plain, Source{Regression: true}, `is a number in south.json, and has classes in north.json: write all schemas with --regression, or for classes with --words "y"`},
		{plain, plain, Source{Label: "x"}, "the same --label"},
		{plain, plain, Source{ByRange: true}, "the same --scaling"},
		{plain, plain, Source{Rules: reading.Stored(4)}, "an early release: write it again"},
		{plain, plain, Source{Ignore: []string{"w"}}, `"w" is a feature in north.json, and not in south.json: give it one name in all files, or write the former with --ignore "w"`},
		{plain, "1,a,0\n2,a,1\n", Source{}, "with a header"},
		{"1,2,3,0\n2,2,3,1\n", "1,2,0\n2,2,1\n", Source{}, "give all files a header"},
		{plain, "x,w,y\n1,a,0\n3+,b,1\n", Source{}, `: write it alike in all files, by replacing "3+"; or, `},
		{plain, "x;w;y\n<5;a;0\n9,2;b;1\n10;b;1\n", Source{}, `by replacing "<5"; or, if every value is a category of its own, write all schemas with --words "x"`},
		{plain, plain, Source{Words: []string{"x"}}, `--words "x", or none of them`},
		{plain, "x,w,y\n2024-01-01,a,0\n", Source{}, "dates in south.json"},
		{"x,y\n1 lb,0\n", "x,y\n1 kg,0\n", Source{}, "numbers in kg in south.json"},
		{"x,y\n1,01\n", "x,y\n1,01\n", Source{Words: []string{"y"}}, `"01" is a word in south.json, and would be none in north.json: write all schemas with --words "y"`},
		{plain, "x,w,y\n1,NA,0\n", Source{Words: []string{"w"}}, `--words "w"`},
		{plain + ",a,0\n", plain, Source{Missing: MissingDrop}, "write all schemas with --missing mean"},
		{"x,y\n1.400,0\n", "x;y\n1.400;0\n", Source{Decimal: DecimalComma}, "the same --decimal"},
		{words(0), words(25), Source{}, `"w" has 65 different words in north.json, south.json together, more than 64: write all schemas with --ignore "w"`},
	} {
		dir := t.TempDir()
		_, err := CombineSchemas(writtenSchema(t, dir, "north", c.north, Source{Missing: MissingMean}), writtenSchema(t, dir, "south", c.south, c.source))
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) || !strings.Contains(got, "north.json") || !strings.Contains(got, "south.json") || strings.Contains(got, "\n") {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
	dir := t.TempDir()
	if _, err := CombineSchemas(writtenSchema(t, dir, "north", words(0), Source{}), writtenSchema(t, dir, "south", words(24), Source{})); err != nil {
		t.Errorf("64 words: %v", err)
	}
}

func TestEditedAndOlderSchemasAreNotCombined(t *testing.T) {
	dir := t.TempDir()
	north := writtenSchema(t, dir, "north", "x,w,y\n1,a,0\n2,b,1\n", Source{})
	edit := func(old, new string) string { return strings.Replace(jsonOf(t, north), old, new, 1) }
	for text, want := range map[string]string{
		jsonOf(t, north.Schema): "before, such as --missing or --ignore: tributary data FILE --label y -o south.json",
		`{"format":"csv","cells":2,"label":{"at":1},"classes":["0","1"],"columns":[{"min":0,"max":1}]}`: "FILE --label 2 -o",
		edit(`["a","b"]`, `["a"]`):                                      `means of column "w" do not fit`,
		edit(`"rows":2`, `"rows":1`):                                    "do not fit",
		edit(`"at":0,"values"`, `"at":7,"no"`):                          `column "x" do not fit`,
		`{"format":"libsvm","classes":["0","1"],"columns":[{"max":1}]}`: "only the schemas of tables",
	} {
		if _, err := CombineSchemas(north, reread(t, filepath.Join(dir, "south.json"), text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

// Each site must get its own values back from the combined schema, whatever the notation of the others.
func TestSitesWithOtherNotationsAreCombined(t *testing.T) {
	german := "X;Day;Y\n1.400;25.12.2024;a\n2,5;01.02.2024;b\n"
	for _, other := range []string{
		"x,day,y\n\"1,400\",12/25/2024,a\n2.5,2/1/2024,b\n",
		"y,day,x\na,2024-12-25,1400.000\nb,2024-02-01,2.500\n",
		"x,day,y\n1.400,2024-12-25,a\n2.500,2024-02-01,b\n",
	} {
		dir := t.TempDir()
		sites := map[string]*SiteSchema{"north": writtenSchema(t, dir, "north", german, Source{Label: "y"}), "south": writtenSchema(t, dir, "south", other, Source{Label: "y"})}
		combined, err := CombineSchemas(sites["north"], sites["south"])
		check(t, err)
		for name, site := range sites {
			d, _, err := combined.Schema.ReadExamples(filepath.Join(dir, name+".csv"), SiteOptions{})
			check(t, err)
			for j, c := range combined.Schema.Columns {
				own := site.Schema.Columns[slices.IndexFunc(site.Schema.Columns, func(own Column) bool { return strings.EqualFold(own.Name, c.Name) })]
				if mean := c.Center + c.Scale*float64(d.X[j]+d.X[2+j])/2; math.Abs(mean/own.Center-1) > 1e-4 {
					t.Errorf("beside %q, %s reads a mean of %v in %s, want %v", other, name, mean, c.Name, own.Center)
				}
			}
		}
	}
}

func TestCountsStayOutOfJobs(t *testing.T) {
	dir := t.TempDir()
	writtenSchema(t, dir, "north", table(20, "x,unused,y\n", func(i int) string { return fmt.Sprintf("%d,,%d", i*i, i%2) }), Source{})
	source := Source{Name: "csv", Path: filepath.Join(dir, "north.csv")}
	bare, _, err := source.Schema()
	check(t, err)
	load := func(schemaFile string) *Set {
		source.SchemaFile = schemaFile
		set, err := source.Load(1)
		check(t, err)
		return set
	}
	got, want := load(filepath.Join(dir, "north.json")), load(siteFile(t, jsonOf(t, bare)))
	if text := jsonOf(t, got.Schema); got.Digest != want.Digest || text != jsonOf(t, bare) || strings.Contains(text, "unused") {
		t.Errorf("got %s, want %s", text, jsonOf(t, bare))
	}
}

func TestEmptyColumnCountsAsNoGap(t *testing.T) {
	if _, err := described(t, "x,unused,y\n1,,a\n,,b\n3,,a\n", Source{}); !strings.Contains(fmt.Sprint(err), "1 rows lack cells") {
		t.Errorf("got %v", err)
	}
}

func TestJobRefusesTheSchemaOfOneLabel(t *testing.T) {
	for _, regression := range []bool{false, true} {
		dir := t.TempDir()
		writtenSchema(t, dir, "north", "x,y\n1,5\n2,5\n", Source{Regression: regression})
		if _, err := ReadSchemaFile(filepath.Join(dir, "north.json")); !strings.Contains(fmt.Sprint(err), "no job can use this schema alone") {
			t.Errorf("regression %v: got %v", regression, err)
		}
	}
}

func TestSiteWarnsOfAConstantColumn(t *testing.T) {
	for _, byRange := range []bool{true, false} {
		schema := writtenSchema(t, t.TempDir(), "north", "age,drug,dose,y\n30,0,0.1,a\n40,0,0.1,b\n", Source{ByRange: byRange}).Schema
		for rows, warns := range map[string]bool{"35,0,0.1,a\n36,,0.1,b\n": false, "35,0,0.1,a\n36,1,0.1,b\n": true, "35,1,0.1,a\n": true} {
			_, notes, err := schema.ReadExamples(siteFile(t, "age,drug,dose,y\n"+rows), SiteOptions{AcceptLoss: true})
			if got := fmt.Sprint(notes); err != nil || strings.Contains(got, "as constant") != warns || strings.Contains(got, `has "drug" as constant`) != warns {
				t.Errorf("by range %v, %q: got %q, %v", byRange, rows, notes, err)
			}
		}
	}
}
