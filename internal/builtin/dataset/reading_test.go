package dataset

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/base/reading"
)

// shop is row i of a data frame of numbers, and towns of a data frame of words.
func shop(i int) string {
	return fmt.Sprintf("%d,%d.1,%s", 20+i*7%41, i*977%301, []string{"no", "yes"}[i*i%3])
}
func towns(i int) string {
	return fmt.Sprintf("%s,%s,%s", []string{"Ash", "Birch", "Cedar"}[i%3], []string{"basic", "plus"}[i/3%2], []string{"no", "yes"}[i%5%2])
}

// parts is a data frame of 60 rows in two parts, each of which starts with its own header.
func parts(first, second string, row func(i int) string) string {
	return table(30, first, row) + table(30, second, func(i int) string { return row(30 + i) })
}

func indexed(index func(i int) int) func(i int) string {
	return func(i int) string { return fmt.Sprintf("%d,%s", index(i), shop(i)) }
}

// dated is a data frame whose first column has the given cells in turn.
func dated(cells ...string) string {
	return table(60, "day,n,c\n", func(i int) string { return fmt.Sprintf("%q,%d,%d", cells[i%len(cells)], i%7, i%2) })
}

func mustDescribe(t *testing.T, name, text string, s Source) *Summary {
	t.Helper()
	sum, err := described(t, text, s)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return sum
}

func TestIndexIsNoFeature(t *testing.T) {
	shuffled := func(i int) int { return i * 37 % 60 }
	for _, c := range []struct {
		name, text string
		features   int
	}{
		{"shuffled", table(60, ",age,pay,c\n", indexed(shuffled)), 2},
		{"a sample", table(60, ",age,pay,c\n", indexed(func(i int) int { return i * 7919 % 10007 })), 2},
		{"few rows", table(6, ",age,pay,c\n", indexed(shuffled)), 2},
		{"saved twice", table(60, ",Unnamed: 0,age,pay,c\n", func(i int) string { return fmt.Sprintf("%d,%s", i, indexed(shuffled)(i)) }), 2},
		{"after concat", table(60, ",age,pay,c\n", indexed(func(i int) int { return i % 25 })), 2},
		{"in each part", parts(",age,pay,c\n", ",age,pay,c\n", indexed(func(i int) int { return i * 7 % 30 })), 2},
		{"without a header", table(60, "", indexed(shuffled)), 2},
		{"stored by Arrow", table(60, "age,pay,c,__index_level_0__\n", func(i int) string { return fmt.Sprintf("%s,%d", shop(i), shuffled(i)) }), 2},
		{"with a name", table(60, "row,age,pay,c\n", indexed(shuffled)), 3},
		{"not distinct", table(60, ",age,pay,c\n", indexed(func(i int) int { return i * 7 % 11 })), 3},
		{"a feature without a header", table(60, "", indexed(func(i int) int { return i * 7919 % 10007 })), 3},
	} {
		sum := mustDescribe(t, c.name, c.text, Source{})
		if logged := strings.Contains(strings.Join(sum.Changes(), "\n"), "index"); sum.Features != c.features || logged != (c.features == 2) {
			t.Errorf("%s: want %d features, got %s; the log has %q", c.name, c.features, sum.Line(), sum.Changes())
		}
	}
}

func TestRepeatedHeader(t *testing.T) {
	for _, c := range []struct {
		name, header, again string
		row                 func(int) string
		source              Source
	}{
		{"over numbers", "age,pay,c\n", "age,pay,c\n", shop, Source{}},
		{"over words", "town,plan,c\n", "town,plan,c\n", towns, Source{}},
		{"with a byte order mark", "\ufeff\"age\",pay,c\n", "\ufeff\"age\",pay,c\n", shop, Source{}},
		{"of numbers", "0,1,2\n", "0,1,2\n", shop, Source{}},
		{"with the name of a class", "age,pay,yes\n", "age,pay,yes\n", shop, Source{}},
		{"with an index and without labels", ",age,pay,c\n", ",age,pay,c\n", indexed(func(i int) int { return i }), Source{Unlabelled: true}},
		{"without labels", "age,pay,c\n", "age,pay,c\n", shop, Source{Unlabelled: true}},
	} {
		want := mustDescribe(t, c.name, table(60, c.header, c.row), c.source)
		got := mustDescribe(t, c.name, parts(c.header, c.again, c.row), c.source)
		if got.Digest != want.Digest || got.Rows != 60 || !strings.Contains(got.Line(), "repetitions of the header left out") {
			t.Errorf("%s: %s\nwant %s", c.name, got.Line(), want.Line())
		}
	}
	_, err := described(t, parts("town,plan,c\n", "plan,town,c\n", towns), Source{})
	if err == nil || !strings.Contains(err.Error(), "line 32 has the names of the columns again, in another order") {
		t.Errorf("names in another order: %v", err)
	}
}

func TestHeaderWithAnyNames(t *testing.T) {
	numbers := func(i int) string { return fmt.Sprintf("%d.1,%d.3,%d.7,%d", i%7, i%5, i%11, i%4) }
	for _, c := range []struct {
		first  string
		row    func(int) string
		header bool
	}{
		{"0,1,2", shop, true},
		{"0,1,2,3", numbers, true},
		{"0,1,2,target", numbers, true},
		{",0,1,2", indexed(func(i int) int { return i * 37 % 60 }), true},
		{"2019,2020,kind", shop, true},
		{"1,2,3,kind", numbers, true},
		{"Ash,plan,bought", towns, true},
		{"30,100,7", shop, true},
		{"30,100.1,rare", shop, false},
		{"0,1,2", func(i int) string { return fmt.Sprintf("%d,%d,%d", i%7, i%5, i%3) }, false},
		{"red,x", func(i int) string { return []string{"blue,y", "green,z", "red,x"}[i%3] }, false},
		{"Ash,basic,no", towns, false},
	} {
		sum := mustDescribe(t, c.first, table(60, c.first+"\n", c.row), Source{})
		if rows := map[bool]int{true: 60, false: 61}[c.header]; sum.Header != c.header || sum.Examples != rows {
			t.Errorf("%s: header %v, want %v: %s", c.first, sum.Header, c.header, sum.Line())
		}
		if doubts := strings.Contains(sum.Line(), "if it is a header"); doubts != strings.HasSuffix(c.first, "rare") {
			t.Errorf("%s: %s", c.first, sum.Line())
		}
	}
}

func TestDates(t *testing.T) {
	at := func(i int) time.Time { return time.Date(2023, 12, 1+i*5, i%24, i*7%60, 0, 0, time.UTC) }
	written := func(layout string) string {
		zone := time.UTC
		if strings.Contains(layout, "-07") {
			zone = time.FixedZone("", -(5*3600 + 1800))
		}
		var cells []string
		for i := range 60 {
			cells = append(cells, at(i).In(zone).Format(layout))
		}
		return dated(cells...)
	}
	for _, c := range []struct {
		want    func(time.Time) int64
		layouts []string
	}{
		{func(t time.Time) int64 { return t.Unix() - t.Unix()%86400 }, []string{"2006-01-02", "2006/1/2", "02/01/2006", "1/2/2006", "1/2/06", "02.01.06",
			"2.1.2006", "02-01-2006", "2 Jan 2006", "02-Jan-06", "January 2, 2006", "Monday, January 2, 2006"}},
		{time.Time.Unix, []string{time.DateTime, time.RFC3339, "2006-01-02T15:04:05.000", "2006-01-02 15:04:05-07:00", "2006-01-02T15:04-0700",
			"1/2/2006 3:04 PM", "02.01.2006 15:04", time.RFC1123}},
		{func(t time.Time) int64 { return t.Unix() % 86400 }, []string{"15:04", time.TimeOnly, "3:04:05 pm"}},
		{func(t time.Time) int64 { return time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC).Unix() }, []string{"2006-01", "Jan 2006"}},
	} {
		for _, layout := range c.layouts {
			d, schema, err := (&Source{}).readCSV(fromText(written(layout)), &Summary{})
			if err != nil || d.Dim != 2 {
				t.Errorf("%s: %+v, %v", layout, schema, err)
				continue
			}
			for i := range d.N {
				if want := float32(float64(c.want(at(i))) - schema.Columns[0].Base); d.X[2*i] != want {
					t.Errorf("%s: row %d is %v, want %v", layout, i, d.X[2*i], want)
					break
				}
			}
		}
	}
	d, _, err := (&Source{}).readCSV(fromText(dated("2024-05-01 12:00:00.25", "2024-05-01 12:00:01")), &Summary{})
	if err != nil || d.X[2]-d.X[0] != 0.75 {
		t.Errorf("times that a float32 cannot tell apart: %v, %v", d, err)
	}
	gaps := mustDescribe(t, "gaps", dated("2024-01-01", "NaT", "2024-03-01", "", "2024-02-01"), Source{Missing: MissingDrop})
	if gaps.Examples != 36 || gaps.Features != 2 {
		t.Errorf("missing dates: %s", gaps.Line())
	}
	if sum := mustDescribe(t, "no header", "25/01/2024,1,0\n"+strings.TrimPrefix(dated("01/02/2024", "03/02/2024"), "day,n,c\n"), Source{}); sum.Header {
		t.Errorf("the first row tells the order, and is taken for a header: %s", sum.Line())
	}
	for _, words := range [][]string{{"1.2.10", "1.3.11"}, {"10-11-12", "11-12-13"}, {"1/2", "3/4"}, {"May", "June"}, {"2011-12", "2012-13"}} {
		if sum := mustDescribe(t, words[0], dated(words...), Source{}); sum.Features != 3 {
			t.Errorf("%q are no dates: %s", words, sum.Line())
		}
	}
	for text, want := range map[string]string{
		dated("01/02/2024", "03/04/2024"):          `day has dates such as "01/02/2024", which may be 1 February 2024 or 2 January 2024`,
		dated("13/02/2024", "02/13/2024"):          `"13/02/2024" has the day first and "02/13/2024" the month`,
		written("2006-01-02") + "2024-02-30,1,1\n": `day has dates, but for 1 cells, the first in line 62: "2024-02-30"`,
	} {
		if _, err := described(t, text, Source{}); !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v\nwant %s", err, want)
		}
		mustDescribe(t, "ignored", text, Source{Ignore: []string{"day"}})
	}
}

func schemaOf(t *testing.T, text string, s Source) *Schema {
	t.Helper()
	s.Name, s.Path, s.ByRange = "csv", write(t, t.TempDir(), "data", []byte(text)), true
	set, err := s.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	return set.Schema
}

// readToEnd returns the reader after its last row, and the error that ended it.
func readToEnd(s *Schema, text string) (*Reader, error) {
	r, err := s.NewReader(strings.NewReader(text), "")
	for err == nil {
		_, err = r.Next(make([]float32, s.Dim()))
	}
	return r, err
}

func TestPredictionReadsCellsAsTrainingDid(t *testing.T) {
	dayFirst, iso := schemaOf(t, dated("01/02/2024", "25/04/2024"), Source{}), schemaOf(t, dated("2024-02-01", "2024-04-25"), Source{})
	for _, text := range []string{"day,n\n01/02/2024,0\nday,n\n25/04/2024,0\n", `[{"day": "2024-02-01T00:00:00.000", "n": 0}, {"day": "2024-04-25", "n": 0}]`} {
		if got, _ := examples(t, dayFirst, text); !slices.Equal(got, []float32{0, 0, 1, 0}) {
			t.Errorf("%q: %v", text, got)
		}
	}
	for _, c := range []struct {
		schema     *Schema
		text, want string
	}{
		{dayFirst, "day,n\n25/04/2024,0\n04/25/2024,0\n", `the file has both "25/04/2024" and "04/25/2024"`},
		{iso, "day,n\n01/02/2024,0\n", "may be 1 February 2024 or 2 January 2024"},
		{iso, "day,n\n2024-01-01,12 kg\n", "has a unit or separators that the training data did not have"},
		{iso, `{"day": "2024-01-01", "n": -Infinity}`, "is infinite"},
		{iso, `{"day": 1706745600000, "n": 0}`, `date_format="iso"`},
	} {
		if _, err := readToEnd(c.schema, c.text); !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %s", c.text, err, c.want)
		}
	}
}

// booleans is a data frame with booleans as feature and as label. Row i has the spelling i modulo the number of spellings.
func booleans(spellings ...func(string) string) string {
	return table(60, "member,n,c\n", func(i int) string {
		spell := spellings[i%len(spellings)]
		return fmt.Sprintf("%s,%d,%s", spell([]string{"False", "True"}[i%5%2]), i%7, spell([]string{"False", "True"}[i%7%2]))
	})
}

func TestBooleans(t *testing.T) {
	pandas, mixed := booleans(strings.Clone), booleans(strings.ToUpper, strings.Clone, strings.ToLower)
	if got, want := mustDescribe(t, "mixed", mixed, Source{}), mustDescribe(t, "pandas", pandas, Source{}); got.Digest != want.Digest {
		t.Errorf("%s\nwant %s", got.Line(), want.Line())
	}
	want, wantClasses := examples(t, schemaOf(t, pandas, Source{}), pandas)
	for _, trained := range []string{pandas, booleans(strings.ToLower), booleans(strings.ToUpper)} {
		if got, classes := examples(t, schemaOf(t, trained, Source{}), mixed); !slices.Equal(got, want) || !slices.Equal(classes, wantClasses) {
			t.Errorf("a model of %.30q reads other spellings otherwise", trained)
		}
	}
	// A model of an earlier release has a feature for each spelling.
	if got, _ := examples(t, schemaOf(t, mixed, Source{Rules: reading.Stored(1)}), "member,n\nTRUE,0\ntrue,0\n"); !slices.Equal(got, []float32{0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0}) {
		t.Errorf("an earlier model sees %v", got)
	}
}

func TestWarningOfUnknownWords(t *testing.T) {
	r, _ := readToEnd(schemaOf(t, table(60, "town,plan,c\n", towns), Source{}), "town,plan\nElm,basic\nOak,gold\nAsh,plus\n")
	want := `column "town": 2 of 3 cells are words that training did not have, such as "Elm"; it had Ash, Birch, Cedar`
	if got := r.Warnings(); !slices.Equal(got, []string{want}) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJSONAsPythonWritesIt(t *testing.T) {
	want := mustDescribe(t, "CSV", "a,b,c\n-1e-3,NaN \\ Inc,x\n,v,y\n3,v,y\n", Source{Missing: MissingMean})
	one, two, three := `{"a": -1e-3, "b": "NaN \\ Inc", "c": "x"}`, `{"a": NaN, "b": "v", "c": "y"}`, `{"a":3,"b":"v","c":"y"}`
	for _, text := range []string{
		one + "\n" + two + "\n" + three,
		"[" + one + "]\n[]\n[" + two + "," + three + "]\n",
		`{"a": [-1e-3, NaN, 3], "b": ["NaN \\ Inc", "v", "v"], "c": ["x", "y", "y"]}`,
		`{"a":{"7":-1e-3,"0":null,"2":3},"b":{"7":"NaN \\ Inc","0":"v","2":"v"},"c":{"7":"x","0":"y","2":"y"}}`,
	} {
		if got := mustDescribe(t, text, text, Source{Missing: MissingMean}); got.Digest != want.Digest {
			t.Errorf("%s: %s\nwant %s", text, got.Line(), want.Line())
		}
	}
}

// Each refusal names the true cause.
func TestCauses(t *testing.T) {
	many := func(header, format string, cell func(i int) string) string {
		return table(200, header, func(i int) string { return fmt.Sprintf(format, cell(i), i%2) })
	}
	among := func(odd string) func(int) string {
		return func(i int) string { return []string{odd, fmt.Sprint(i), fmt.Sprint(-i)}[i%3] }
	}
	pairs := func(answer string) string {
		return table(30, "", func(i int) string {
			return fmt.Sprintf(`{"prompt": "p%d", "chosen": `+answer+`, "rejected": `+answer+`}`, i, i, -i)
		})
	}
	for text, want := range map[string]string{
		many("", `{"a": %s, "c": %d}`, among("-Infinity")):                                              `a has 67 cells that are infinite or too large for a float32, the first in line 1: "-Infinity"`,
		many("a,c\n", "%s,%d", among("1e300")):                                                          "a has 67 cells that are infinite or too large",
		many("a,c\n", "%s,%d", among("unknown")):                                                        `a has numbers, but for 67 cells, the first in line 2: "unknown"`,
		many("a,c\n", "%s,%d", func(i int) string { return fmt.Sprint(i, []string{" kg", " g"}[i%2]) }): "a has numbers with different units",
		many("a,c\n", "%s,%d", func(int) string { return strings.Repeat("long ", 60) }):                 "a has text of more than 256 bytes",
		many("", `{"a": %s, "c": %d}`, func(int) string { return "[1]" }):                               "a has lists, objects or binary data",
		pairs(`"It is %d."`):                           "the built-in models do not read text",
		pairs(`[{"content": "It is %d."}]`):            "the built-in models do not read text",
		`{"chosen": [1], "rejected": [2]}` + "\n{}":    "the built-in models do not read text",
		`{"version": 1, "data": [{"a": 1, "c": 2}]}`:   `orient="records"`,
		`{"a": [1, 2], "c": [1]}`:                      `columns "a" and "c" have different rows`,
		`[{"a": 1, "c": 2}, {"a": 1,`:                  "row 2: the JSON ends too early",
		`{"a": 1, "c": 2}` + "\n{'a': 1}":              "row 2 is not valid JSON",
		`{"a": 1}`:                                     "has 1 columns: want a label",
		"a,b,c\n1,2,x\n\"3,4,y\n5,6,x\n":               "is a quote left open?",
		"version https://git-lfs.github.com/spec/v1\n": "is a Git LFS pointer",
		"// exported\n{\"a\": 1, \"c\": 2}":            "is JSON after a comment",
		"```csv\na,c\n1,2\n```":                        "is inside a Markdown code block",
		"a,c\n1,x\x00\n":                               "has a zero byte in line 2",
		"<!DOCTYPE html>\n<html>":                      "is an HTML page",
		"\x28\xb5\x2f\xfd\x00\x58":                     "is compressed with zstd",
		"\xff\xfe\x00\x00a\x00\x00\x00":                "UTF-32",
		"PAR1\x15\x00":                                 `import _ "tributary/internal/builtin/dataset/parquet"`,
		"\"\x1b[2J\n\",c\n1,x\n,y\n":                   `by column: \x1b[2J 1`,
	} {
		if _, err := described(t, text, Source{}); !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.50q: %v\nwant %s", text, err, want)
		}
	}
	mustDescribe(t, "a name like the magic bytes of Parquet", table(60, "PAR1,PAR2,c\n", shop), Source{})
	mustDescribe(t, "an ignored list", many("", `{"list": [1], "a": %s, "c": %d}`, among("0")), Source{Ignore: []string{"list"}})
}

// A file beyond a limit is refused by its size. The file has no blocks on disk, and reading it would allocate its size.
func TestLimitsComeBeforeReading(t *testing.T) {
	path := filepath.Join(t.TempDir(), "large")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, maxFileBytes+1)); err != nil {
		t.Fatal(err)
	}
	for name, read := range map[string]func() error{
		"IDX":    func() error { _, err := LoadIDX(path, path); return err },
		"moves":  func() error { _, err := ReadAsCSV(path); return err },
		"a play": func() error { _, err := Source{Name: "shakespeare", Path: path}.Load(1); return err },
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := read()
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; err == nil || !strings.Contains(err.Error(), " MiB of ") || used > 1<<20 {
			t.Errorf("%s: %v, after allocating %d bytes", name, err, used)
		}
	}
}

// Version 1 of the rules still gives the digests that `tributary data` of release a10900b printed for data frames that are read differently now.
func TestEarlierReading(t *testing.T) {
	for _, c := range []struct{ name, text, digest string }{
		{"index", table(60, ",age,pay,c\n", indexed(func(i int) int { return i * 37 % 60 })), "816c419dc2d34c2c"},
		{"repeated", parts("town,plan,c\n", "town,plan,c\n", towns), "cb482ef3646c05f4"},
		{"numbers", table(60, "2019,2020,kind\n", shop), "6161bcf035399c0d"},
		{"dates", dated("2024-01-01", "2024-02-01", "2024-03-01"), "5b0e31a77a99f948"},
		{"ambiguous", dated("01/02/2024", "03/04/2024"), "8af485d31e6dc1b7"},
		{"booleans", booleans(strings.ToUpper, strings.Clone, strings.ToLower), "8910bdcce020f190"},
		{"lists", `[{"a": 1, "c": "x"}, {"a": 2, "c": "y"}] [{"a": 3, "c": "y"}]`, "4f10cba7f354eada"},
	} {
		if old := mustDescribe(t, c.name, c.text, Source{Rules: reading.Stored(1)}); !strings.HasPrefix(old.Digest, c.digest) {
			t.Errorf("%s: digest %s, want %s", c.name, old.Digest, c.digest)
		}
		if now, _ := described(t, c.text, Source{}); strings.HasPrefix(now.Digest, c.digest) {
			t.Errorf("%s is still read as before", c.name)
		}
	}
}

func FuzzDate(f *testing.F) {
	for _, cell := range []string{"2024-01-31T23:59:59.5+05:30", "Mon, 1 Jan 2024 1:02 PM", "01.02.24", "Jan 2024", " :00", "Mon 1:00"} {
		f.Add(cell)
	}
	f.Fuzz(func(t *testing.T, cell string) {
		for _, notation := range []string{datesUnambiguous, datesDayFirst, datesMonthFirst, timesOfDay} {
			if x, ok := readDate(cell, notation); ok && !(x > -4e10 && x < 3e11) || !ok && whyNoDate(cell, notation) == "" {
				t.Errorf("%q as %s: %v, %v", cell, notation, x, ok)
			}
		}
	})
}

// Valid JSON passes the filter unchanged, and no text makes the reader of rows panic.
func FuzzJSON(f *testing.F) {
	f.Add(`{"a": -1, "b": "NaN \\\" I", "c": 1E-5}`)
	f.Add(`{"a": {"0": -Infinity}, "b": {"0": NaN}}`)
	f.Add(`[{"a": 1}] [`)
	f.Fuzz(func(t *testing.T, text string) {
		if out, err := io.ReadAll(&nonFinite{r: &slow{[]byte(text), 3}}); json.Valid([]byte(text)) && (err != nil || string(out) != text) {
			t.Errorf("%q became %q, %v", text, out, err)
		}
		_, _ = asCSV([]byte(text))
	})
}
