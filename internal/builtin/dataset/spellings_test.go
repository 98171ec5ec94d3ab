package dataset

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"tributary/internal/base/reading"
)

// wantRefusal checks that only today's rules refuse a file, in one line with the given text.
func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if !errors.Is(err, ErrTodaysRules) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "\n") {
		t.Errorf("got %v, want a refusal with %q", err, text)
	}
}

// columnOf returns a table whose first column has the given name, and repeats the cells.
func columnOf(name string, cells ...string) string {
	return table(max(60, 2*len(cells)), name+",y\n", func(i int) string { return fmt.Sprintf("%s,%d", cells[i%len(cells)], i%7%2) })
}

func numbered(format string, from, n int) (cells []string) {
	for i := range n {
		cells = append(cells, fmt.Sprintf(format, from+i))
	}
	return cells
}

func TestSpellings(t *testing.T) {
	for _, c := range []struct {
		cells, want string
		source      Source
	}{
		{cells: "yes|Yes|YES|No|NO", want: "No|yes"},
		{cells: "New York|NEW YORK|new york|New york|Rome", want: "Rome|new york"},
		{cells: "ÉTÉ|Été|ΟΔΟΣ|οδος", want: "Été|οδος"},
		{cells: "True|true|FALSE", want: "False|True"},
		{cells: "M|F|McDonald|Oslo", want: "F|M|McDonald|Oslo"},
		{cells: "yes|Yes|no", want: "no|yes", source: Source{Words: []string{"x"}}},
		{cells: "yes|Yes|no", want: "Yes|no|yes", source: Source{Rules: reading.Stored(7)}},
		{cells: "AA|Aa|aa"},
		{cells: "M|m|F"},
		{cells: "well|well.|ill"},
		{cells: "groß|GROSS|klein"},
		{cells: "groß|GROSS|klein", want: "groß|klein", source: Source{Alike: []string{"x"}}},
		{cells: "groß|Groß|klein", want: "groß|klein"},
		{cells: "well|ｗｅｌｌ|ill"},
		{cells: ".|..|A+|A-", want: ".|..|A+|A-"},
		{cells: "well|well.|ｗｅｌｌ|ill", want: "ill|well", source: Source{Alike: []string{"x"}}},
		{cells: "AABB|AaBb|aabb"},
		{cells: "AABB|AaBb|aabb", want: "AABB|AaBb|aabb", source: Source{Words: []string{"x"}}},
		{cells: "M|m|F", want: "F|m", source: Source{Alike: []string{"x"}}},
	} {
		text := columnOf("x", strings.Split(c.cells, "|")...)
		for _, label := range []string{"y", "x"} {
			c.source.Label = label
			if c.want == "" {
				sum, err := described(t, text, c.source)
				wantRefusal(t, err, "data.words=x keeps them apart, and data.alike=x makes them one word")
				if notes := fmt.Sprint(sum.Notes); strings.Contains(notes, "different words") {
					t.Errorf("%s: a note answers what the refusal asks: %s", c.cells, notes)
				}
				continue
			}
			schema := schemaOf(t, text, c.source)
			got := schema.Classes
			if label == "y" {
				got = schema.Columns[0].Levels
			}
			if strings.Join(got, "|") != c.want {
				t.Errorf("%s with the label %s: got %q, want %s", c.cells, label, got, c.want)
			}
			if r, _ := readToEnd(schema, text); r.Unknown() > 0 {
				t.Errorf("%s: the model does not know its own words: %v", c.cells, r.Warnings())
			}
		}
	}
	cities := numbered("city%d", 0, maxLevels)
	if got := schemaOf(t, columnOf("x", slices.Concat(cities, numbered("CITY%d", 0, maxLevels))...), Source{}).Dim(); got != maxLevels {
		t.Errorf("%d words in two spellings each give %d features", maxLevels, got)
	}
	if _, err := described(t, columnOf("x", append(cities, "town")...), Source{}); !strings.Contains(fmt.Sprint(err), "more than 64 different words") {
		t.Errorf("one word too many: got %v", err)
	}
}

func TestNewRowsFindTheirWords(t *testing.T) {
	stored, asWords := Source{Rules: reading.Stored(7)}, Source{Words: []string{"x"}}
	for _, c := range []struct {
		trained    string
		source     Source
		cell, want string // want is empty for an unknown word.
	}{
		{"Oslo|Rome", Source{}, "OSLO", "Oslo"},
		{"Oslo|Rome", stored, "oslo", "Oslo"},
		{"Yes|yes|no", stored, "Yes", "Yes"},
		{"Yes|yes|no", stored, "yes", "yes"},
		{"Yes|yes|no", stored, "NO", "no"},
		{"AABB|AaBb", asWords, "aabb", ""},
		{"M|F", Source{Alike: []string{"x"}}, "m", "M"},
		{"M|F", Source{}, "m", "refused"},
		{"M|F", Source{}, "x", ""},
		{"01034|01035", Source{}, "1034", "1034"},
		{"01034|01035", Source{}, "01035", "1035"},
		{"01034|01035", Source{}, "1035.0", "1035"},
		{"01034|01035", asWords, "1034", "01034"},
		{"01|1|2", asWords, "001", ""},
	} {
		schema := schemaOf(t, columnOf("x", strings.Split(c.trained, "|")...), c.source)
		text := "x,y\n" + c.cell + ",0\n"
		if c.want == "refused" {
			if _, err := readToEnd(schema, text); !strings.Contains(err.Error(), `"m" looks like "M"`) {
				t.Errorf("%+v: got %v", c, err)
			}
			continue
		}
		x, _ := examples(t, schema, text)
		if got, want := slices.Index(x, 1), slices.Index(schema.Columns[0].Levels, c.want); got != want {
			t.Errorf("%s after %s is word %d of %q, want %q", c.cell, c.trained, got, schema.Columns[0].Levels, c.want)
		}
	}
}

func TestCodes(t *testing.T) {
	few, many := numbered("%d", 1001, 12), numbered("%d", 1001, maxLevels+1)
	const numbers, refused = 1, 0
	for _, c := range []struct {
		name     string
		cells    []string
		source   Source
		features int
	}{
		{name: "area", cells: numbered("%05d", 1001, 12), features: 12},
		{name: "area", cells: []string{"01034", "1034", "None", "10115"}, source: Source{Missing: MissingMean}, features: 2},
		{name: "zip", cells: few, features: 12},
		{name: "store_id", cells: few, features: 12},
		{name: "ProductID", cells: few, features: 12},
		{name: "postcode", cells: []string{"1034.0", "1035.0"}, features: 2},
		{name: "zip", cells: many, features: refused},
		{name: "zip", cells: many, source: Source{Numbers: []string{"zip"}}, features: numbers},
		{name: "zip", cells: few, source: Source{Numbers: []string{"*"}}, features: numbers},
		{name: "zip", cells: many, source: Source{Rules: reading.Stored(7)}, features: numbers},
		{name: "reading", cells: numbered("%05d", 1, maxLevels+1), features: numbers},
		{name: "month", cells: numbered("%02d", 1, 12), features: numbers},
		{name: "paid", cells: few, features: numbers},
		{name: "uric acid", cells: many, features: numbers},
		{name: "code_lines", cells: many, features: numbers},
		{name: "billzip", cells: few, features: 12},
		{name: "dial code", cells: []string{"+49", "49", "+1"}, features: 2},
		{name: "zip", cells: numbered("%d.5", 1, 100), features: refused},
		{name: "pipe ID", cells: numbered("%d.5 mm", 1, 100), features: numbers},
		{name: "pipe ID", cells: numbered("%d.5", 1, 9), source: Source{Numbers: []string{"pipe*"}}, features: numbers},
		{name: "icd_code", cells: []string{"250.1", "250.10", "401"}, source: Source{Words: []string{"icd_code"}}, features: 3},
		{name: "dose", cells: []string{"0.5", "000", "0.25"}, features: numbers},
	} {
		sum, err := described(t, columnOf(c.name, c.cells...), c.source)
		if c.features == refused {
			wantRefusal(t, err, "data.ignore=zip leaves it out, and data.numbers=zip reads it as amounts")
		} else if err != nil || sum.Features != c.features {
			t.Errorf("%s with %q: got %s, %v, want %d features", c.name, c.cells[:2], sum.Line(), err, c.features)
		}
	}
	_, err := described(t, columnOf("icd_code", "401", "250.10", "250.1"), Source{})
	wantRefusal(t, err, `such as "250.1": data.words=icd_code reads it as words, and data.numbers=icd_code as amounts`)
	padded, bare := columnOf("zip", numbered("%05d", 1001, 12)...), columnOf("zip", few...)
	if mustDescribe(t, "padded", padded, Source{}).Digest != mustDescribe(t, "bare", bare, Source{}).Digest {
		t.Error("a copy without the leading zeros has another digest")
	}
}

func TestCombiningMergesSpellings(t *testing.T) {
	combined := func(name, north, south string, s Source) (*SiteSchema, error) {
		site := func(file, cells string) *SiteSchema {
			return writtenSchema(t, t.TempDir(), file, columnOf(name, strings.Split(cells, "|")...), s)
		}
		return CombineSchemas(site("north", north), site("south", south))
	}
	for _, c := range []struct {
		name, north, south string
		source             Source
	}{
		{"x", "yes|no", "Yes|NO|NO", Source{}},
		{"zip", "01034|01035", "1034|10115", Source{}},
		{"x", "M|F", "m|f|f", Source{Alike: []string{"x"}}},
		{"x", "AA|Aa", "aa|AA", Source{Words: []string{"x"}}},
	} {
		got, err := combined(c.name, c.north, c.south, c.source)
		check(t, err)
		_, southRows, _ := strings.Cut(columnOf(c.name, strings.Split(c.south, "|")...), "\n")
		want := writtenSchema(t, t.TempDir(), "all", columnOf(c.name, strings.Split(c.north, "|")...)+southRows, c.source).Schema.Columns[0]
		near := func(a, b float32) bool { return max(a-b, b-a) < 1e-6 }
		if column := got.Schema.Columns[0]; !slices.Equal(column.Levels, want.Levels) || !slices.EqualFunc(column.Mean, want.Mean, near) || column.Alike != want.Alike {
			t.Errorf("got %+v, and the pooled rows have %+v", column, want)
		}
	}
	if _, err := combined("x", "M|F", "m|F", Source{}); !strings.Contains(fmt.Sprint(err), `--words "x" to keep them apart, or with --alike "x"`) {
		t.Errorf("got %v", err)
	}
	old := writtenSchema(t, t.TempDir(), "old", columnOf("x", "yes", "Yes", "no"), Source{Rules: reading.Stored(6)})
	got, err := CombineSchemas(old, writtenSchema(t, t.TempDir(), "new", columnOf("x", "YES", "no"), Source{}))
	if err != nil || !slices.Equal(got.Schema.Columns[0].Levels, []string{"no", "yes"}) {
		t.Errorf("with a schema of 0.10.0: got %+v, %v", got, err)
	}
}

func TestSiteRefusesToLoseData(t *testing.T) {
	schema := writtenSchema(t, t.TempDir(), "north", "age,drug,ward,y\n30,0,icu,ill\n40,0,day,well\n", Source{}).Schema
	for rows, want := range map[string]string{
		"35,0,ICU,Ill\n36,,Day,WELL\n37,0,icu,\n":             "",
		"35,0,icu,ill\n36,0,day,well\n37,0,labour,well\n":     "",
		"35,0,icu,ill\n36,0,day,cured\n":                      `1 rows of classes that it lacks, such as "cured"`,
		"35,0,intensive,ill\n36,0,daily,well\n37,0,day,ill\n": `2 of the 3 words in column "ward"`,
		"35,0,icu,ill\n36,5,day,well\n":                       `the values of "drug", which it has as constant`,
	} {
		path := siteFile(t, "age,drug,ward,y\n"+rows)
		if _, _, err := schema.ReadExamples(path, SiteOptions{}); (err != nil) != (want != "") || err != nil && !(strings.Contains(err.Error(), want) && strings.HasSuffix(err.Error(), "--accept-loss")) {
			t.Errorf("%q: got %v, want %q", rows, err, want)
		}
		if _, notes, err := schema.ReadExamples(path, SiteOptions{AcceptLoss: true}); err != nil || len(notes) == 0 {
			t.Errorf("%q, accepted: got %q, %v", rows, notes, err)
		}
	}
}
