package dataset

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"tributary/internal/base/reading"
)

// releasedTable is a data frame that earlier releases read rightly.
type releasedTable struct {
	name, text string
	source     Source
}

// classes gives 40 rows of which the last cell is a or b.
func classes(header string, row func(i int) string, a, b string) string {
	return table(40, header, func(i int) string { return row(i) + []string{a, b}[i*i%3%2] })
}

func releasedTables() []releasedTable {
	csv := func(i int) string { return fmt.Sprintf("%d.%d,%d,", i%7, i%10, i*13%29) }
	tabs := func(i int) string { return fmt.Sprintf("%d.%03d\t%d\t", i%3, i*37%1000, i*13%29) }
	semi := func(i int) string { return fmt.Sprintf("%d,%d;%d;", i%7, i%10, 900+i*13) }
	of := func(words ...string) func(int) string {
		return func(i int) string { return fmt.Sprintf("%s,%d,", words[i%len(words)], i*13%29) }
	}
	out := []releasedTable{
		{name: "commas", text: classes("a,b,c\n", csv, "x", "y")},
		{name: "no header", text: classes("", csv, "0", "1")},
		{name: "tabs", text: classes("a\tb\tc\n", tabs, "x", "y")},
		{name: "tabs, decimal commas", text: strings.ReplaceAll(classes("a\tb\tc\n", tabs, "x", "y"), ".", ",")},
		{name: "semicolons, decimal commas", text: classes("a;b;c\n", semi, "x", "y")},
		{name: "semicolons, decimal points", text: strings.ReplaceAll(classes("a;b;c\n", semi, "x", "y"), ",", ".")},
		{name: "three decimals, may be thousands", text: classes("a\tc\n", func(i int) string { return fmt.Sprintf("%d.%03d\t", 1+i%9, i*37%1000) }, "x", "y")},
		{name: "three decimals between commas", text: classes("a,c\n", func(i int) string { return fmt.Sprintf("%d.%03d,", 1+i%9, i*37%1000) }, "x", "y")},
		{name: "whole numbers and three decimals between commas", text: classes("a,b,c\n", of("700", "1.400", "2.300"), "x", "y")},
		{name: "exponents", text: classes("a,b,c\n", of("1e3", "-2.5E-2", "+.5", "7."), "x", "y")},
		{name: "none is a word", text: classes("drug,b,c\n", of("none", "low", "high"), "x", "y")},
		{name: "minus is a class", text: classes("a,b,c\n", csv, "+", "-")},
		{name: "minus is a word", text: classes("a,b,c\n", of("+", "-"), "x", "y")},
		{name: "one number and a dash", text: classes("a,b,c\n", of("1", "-"), "x", "y")},
		{name: "none is a class", text: classes("a,b,c\n", csv, "none", "some")},
		{name: "counts with 3+", text: classes("a,b,c\n", of("0", "1", "2", "3+"), "x", "y")},
		{name: "units of classes", text: classes("a,b,c\n", csv, "12 kg", "15 kg")},
		{name: "prices as classes", text: classes("a,b,c\n", csv, "$5", "$10")},
		{name: "classes with decimals", text: classes("a,b,c\n", csv, "0.5", "1.50")},
		{name: "classes of whole decimals", text: classes("a,b,c\n", csv, "1.0", "+2")},
		{name: "choices in quotes", text: classes("a,b,c\n", of(`"1,2"`, "1", `"2,3"`), "x", "y")},
		{name: "ranges", text: classes("a,b,c\n", of("10-20", "20-30", "30-40"), "x", "y")},
		{name: "codes", text: classes("a,b,c\n", of("A1", "A2", "Q3"), "x", "y")},
		{name: "times", text: classes("a,b,c\n", of("12:30", "08:15", "2020-01-02"), "x", "y")},
		{name: "true and false", text: classes("a,b,c\n", of("true", "False"), "TRUE", "FALSE")},
		{name: "case tells words apart", text: classes("a,b,c\n", of("m", "M"), "x", "y")},
		{name: "missing, filled", text: classes("a,b,c\n", of("1", "", "3", "NA", "?", "n/a", "5.5"), "x", "y"), source: Source{Missing: "mean"}},
		{name: "missing, dropped", text: classes("a,b,c\n", of("1", "null", "3", "NaN", "#N/A"), "x", "y"), source: Source{Missing: "drop"}},
		{name: "missing words", text: classes("a,b,c\n", of("u", "", "v", "NA"), "x", "y"), source: Source{Missing: "mean"}},
		{name: "rows without a label", text: classes("a,b,c\n", csv, "x", "y") + "1,2,\n3,4,NA\n", source: Source{Missing: "drop"}},
		{name: "years", text: classes("a,b,c\n", of("2019", "2020", "2021"), "x", "y")},
		{name: "milliseconds of some years", text: classes("a,b,c\n", func(i int) string { return fmt.Sprintf("%d,%d,", 1_600_000_000_123+int64(i*i%17)*5_000_000_000, i%5) }, "x", "y")},
		{name: "places on a map", text: classes("lat,lon,c\n", func(i int) string { return fmt.Sprintf("48.%06d,11.%06d,", i*7919%900000, i*104729%900000) }, "x", "y")},
		{name: "a constant with many digits", text: classes("a,b,c\n", of("1700000000123"), "x", "y")},
		{name: "composed apart", text: classes("a,b,c\n", of("Me\u0301xico", "Peru\u0301"), "pe\u0302che", "pe\u0300che")},
		{name: "composed", text: classes("a,b,größe\n", of("México", "Perú"), "pêche", "pèche")},
		{name: "spaces that do not break", text: classes("a,b,c\n", of("New\u00a0York", "\u00a0Rome "), "x", "y")},
		{name: "twice converted", text: classes("a,b,c\n", of("M\u00c3\u0081laga", "Rome"), "x", "y")},
		{name: "wide words", text: classes("a,b,c\n", of("東京", "大阪"), "はい", "いいえ")},
		{name: "Latin-1 in a column left out", text: classes("name,b,c\n", of("J\xf6rg", "Ren\xe9e", "x\x81"), "x", "y"), source: Source{Ignore: []string{"name"}}},
		{name: "half a character in a column left out", text: classes("name,b,c\n", of("Jörg", "Ren\xc3", "x"), "x", "y"), source: Source{Ignore: []string{"name"}}},
		{name: "byte order mark and CRLF", text: "\ufeff" + strings.ReplaceAll(classes("a,b,c\n", csv, "x", "y"), "\n", "\r\n")},
		{name: "lines end twice", text: strings.ReplaceAll(classes("a,b,c\n", csv, "x", "y"), "\n", "\r\r\n")},
		{name: "all in quotes", text: strings.NewReplacer(",", `","`, "\n", "\"\n\"").Replace(`"`+classes("a,b,c\n", csv, "x", "y")) + `"`},
		{name: "lines in quotes", text: classes("a,b,c\n", of("\"u\nv\"", `"w ""x"""`), "x", "y")},
		{name: "index without a name", text: table(40, ",a,c\n", func(i int) string { return fmt.Sprintf("%d,%d,%s", i, i*13%29, []string{"x", "y"}[i%2]) })},
		{name: "index with a name", text: table(40, "id,a,c\n", func(i int) string { return fmt.Sprintf("%d,%d,%s", i, i*13%29, []string{"x", "y"}[i%2]) })},
		{name: "words without a name", text: table(40, ",a,c\n", func(i int) string {
			return fmt.Sprintf("r%d,%d,%s", i%9, i*13%29, []string{"x", "y"}[i%2])
		})},
		{name: "first column named alone", text: classes("a,,\n", csv, "1", "2")},
		{name: "last column named alone", text: classes(",,c\n", csv, "0", "1")},
		{name: "names after a hash", text: classes("#id,b,c\n", csv, "x", "y")},
		{name: "names after a hash and a space", text: classes("# a,b,c\n", csv, "x", "y")},
		{name: "numbers as names", text: classes("a,2019,2020,c\n", func(i int) string { return fmt.Sprintf("u%d,%d,%d,", i%3, i%5, i%7) }, "x", "y")},
		{name: "names with units", text: classes("5 km,10 %,c\n", csv, "x", "y")},
		{name: "the same name twice", text: classes("a,a,c\n", csv, "x", "y")},
		{name: "words only", text: classes("colour,shape,kind\n", func(i int) string { return []string{"red,", "blue,"}[i%2] + []string{"round,", "flat,", "long,"}[i%3] }, "x", "y")},
		{name: "words only, without names", text: classes("", func(i int) string { return []string{"red,", "blue,"}[i%2] + []string{"round,", "flat,", "long,"}[i%3] }, "x", "y")},
		{name: "a word in the first row", text: "a,b,c\n3+,1,x\n" + classes("", of("0", "1", "2"), "x", "y")},
		{name: "separator at the end of lines", text: classes("a,b,c\n", csv, "x,", "y,")},
		{name: "separator at the end of all, label by name", text: classes("a,b,c,\n", csv, "x,", "y,"), source: Source{Label: "c"}},
		{name: "empty column and rows", text: classes("a,b,,c\n", func(i int) string { return csv(i) + "," }, "x", "y") + ",,,\n\n,,,\n"},
		{name: "label first", text: table(40, "c,a,b\n", func(i int) string { return fmt.Sprintf("%s,%d,%d.5", []string{"x", "y"}[i%2], i%7, i%5) }), source: Source{Label: "first"}},
		{name: "separator hint", text: "sep=|\n" + strings.ReplaceAll(classes("a,b,c\n", csv, "x", "y"), ",", "|")},
		{name: "separator by hand", text: strings.ReplaceAll(classes("a,b,c\n", csv, "x", "y"), ",", ":"), source: Source{Separator: ":"}},
		{name: "spaces between cells", text: strings.ReplaceAll(classes("a,b,c\n", csv, "x", "y"), ",", " "), source: Source{Separator: "space"}},
		{name: "libsvm", text: table(40, "", func(i int) string { return fmt.Sprintf("%+d 1:%d.5 3:%d # %d", i%2*2-1, i%7, i%5, i) }), source: Source{Name: "libsvm"}},
		{name: "libsvm with queries from 0", text: table(40, "", func(i int) string { return fmt.Sprintf("%d qid:%d 0:%d.5 3:%d", i%3, i/4, i%7, i%5) }), source: Source{Name: "libsvm"}},
	}
	for seed := range uint64(300) {
		out = append(out, randomTable(seed))
	}
	return out
}

// randomTable is a data frame with columns, separators and gaps of all ordinary kinds.
func randomTable(seed uint64) releasedTable {
	rng := rand.New(rand.NewPCG(seed, 1))
	separator := []string{",", ",", ";", "\t", "|"}[rng.IntN(5)]
	decimal := "."
	if separator != "," && rng.IntN(2) == 0 {
		decimal = ","
	}
	words := []string{"red", "green", "blue", "dark red", "grün", "none", "-", "No", "A+"}
	columns := 1 + rng.IntN(6)
	kinds := make([]int, columns)
	header := ""
	for j := range kinds {
		kinds[j] = rng.IntN(6)
		header += fmt.Sprintf("%s %d%s", []string{"size", "Age", "länge", "x"}[rng.IntN(4)], j, separator)
	}
	rows, gaps := 30+rng.IntN(60), 20
	header += "kind\n"
	if seed >= 150 { // small ones without names, and with more gaps
		header, rows, gaps = "", 6+rng.IntN(20), 5
	}
	t := releasedTable{name: fmt.Sprintf("random %d", seed), source: Source{Missing: []string{"mean", "drop"}[rng.IntN(2)]}}
	t.text = table(rows, header, func(i int) string {
		row := ""
		for _, kind := range kinds {
			cell := ""
			switch kind {
			case 0:
				cell = fmt.Sprint(rng.IntN(100))
			case 1:
				cell = fmt.Sprint(rng.IntN(1_000_000) - 500_000)
			case 2:
				cell = strings.Replace(fmt.Sprintf("%.1f", rng.NormFloat64()*100), ".", decimal, 1)
			case 3:
				cell = strings.Replace(fmt.Sprintf("%.3f", rng.Float64()), ".", decimal, 1)
			case 4:
				cell = words[rng.IntN(len(words))]
			case 5:
				cell = strings.Replace(fmt.Sprintf("%g", rng.Float64()*1e-3), ".", decimal, 1)
			}
			if rng.IntN(gaps) == 0 {
				cell = []string{"", "NA", "?"}[rng.IntN(3)]
			}
			row += cell + separator
		}
		return row + words[(i+rng.IntN(2))%3]
	})
	return t
}

var corpus = flag.String("corpus", "", "folder to write the tables of TestReleased to, with the arguments of tributary data")

// TestReleased: data frames that earlier releases read rightly keep their digests, by
// which workers and stored jobs know their data. testdata/released.txt has them as
// `tributary data` of release b13a6a2 printed them, for the files that -corpus writes.
func TestReleased(t *testing.T) {
	f, err := os.Open("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want := map[string]string{}
	for lines := bufio.NewScanner(f); lines.Scan(); {
		digest, name, _ := strings.Cut(lines.Text(), " ")
		want[name] = digest
	}
	dir := t.TempDir()
	for _, r := range releasedTables() {
		s := r.source
		s.Rules = reading.Stored(7)
		if s.Name == "" {
			s.Name = "csv"
		}
		if *corpus != "" {
			args := fmt.Sprintf("--format=%s\n--label=%s\n--separator=%s\n--missing=%s\n--ignore=%s\n", s.Name, s.Label, s.Separator, s.Missing, strings.Join(s.Ignore, ","))
			write(t, *corpus, r.name, []byte(r.text))
			write(t, *corpus, r.name+".args", []byte(args))
			continue
		}
		if want[r.name] == "" {
			continue // the release refused it
		}
		s.Path = write(t, dir, "data", []byte(r.text))
		if sum, err := s.Describe(); sum.Digest != want[r.name] {
			t.Errorf("%s: digest %s, want %s (%v)\n%s", r.name, sum.Digest, want[r.name], err, sum.Line())
		}
		delete(want, r.name)
	}
	if *corpus == "" && len(want) > 0 {
		t.Errorf("%d digests are of no table", len(want))
	}
}
