package dataset

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func wantWarnings(t *testing.T, want string, sites ...*SiteSchema) *SiteSchema {
	t.Helper()
	combined, err := CombineSchemas(sites...)
	check(t, err)
	if got := strings.Join(combined.Warnings, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") || len(combined.Warnings) > 1 {
		t.Errorf("got the warnings %q, want %q", got, want)
	}
	return combined
}

func TestCombiningWarnsOfOtherSpellings(t *testing.T) {
	for _, c := range [][3]string{
		{"a,0\nb,1", "a,no\nb,yes", `column "y" has numbers ("0", "1") in north.json, and words ("no", "yes") in south.json, which gives 4 different classes`},
		{"0,a\n1,b", "no,a\nyes,b", `column "x" has numbers ("0", "1") in north.json, and words ("no", "yes") in south.json, which gives 4 different words`},
		{"a,no\nb,yes", "a,No\nb,yes", ""},
		{"icu,0\nb,1", "icu.,0\nb,1", `column "x" has "icu" in north.json, and "icu." in south.json`},
		{"01034,0\n10115,1", "1034,0\n10115,1", `column "x" has "01034" in north.json, and "1034" in south.json`},
		{"male,0\nfemale,1", "man,0\nwoman,1", `column "x" has "female", "male" in north.json, and "man", "woman" in south.json, so these sites share no words`},
		{"a,ill\nb,well", "a,krank\nb,gesund", `so these sites share no classes`},
		{"male,0\nfemale,1", "MALE,0\nFEMALE,1", ""},
		{"north,0\nnorth,1", "south,0\nsouth,1", ""},
		{"a,ill\nb,ill", "a,well\nb,well", ""},
		{"1,0\n2,0", "2,1\n3+,1", ""},
	} {
		dir, source := t.TempDir(), Source{Label: "y", Words: []string{"x"}}
		wantWarnings(t, c[2], writtenSchema(t, dir, "north", "x,y\n"+c[0], source), writtenSchema(t, dir, "south", "x,y\n"+c[1], source))
	}
}

func TestCombiningWarnsOfRowsThatCountTwice(t *testing.T) {
	dir := t.TempDir()
	site := func(name, rows string) *SiteSchema { return writtenSchema(t, dir, name, "x,y\n"+rows, Source{}) }
	const northRows, southRows = "1,a\n2,b\n", "3,a\n4,b\n"
	north, south := site("north", northRows), site("south", southRows)
	both := reread(t, filepath.Join(dir, "both.json"), jsonOf(t, wantWarnings(t, "", north, south)))
	wantWarnings(t, "north.json and copy.json are identical", north, south, site("copy", northRows))
	wantWarnings(t, "both.json already combines 2 sites", north, both)
	wantWarnings(t, "both.json has exactly as many rows as the others together", north, both, south)
	wantWarnings(t, "all.json has exactly as many rows", north, south, site("all", northRows+southRows))
}

func TestCombiningWarnsOfRangesFarApart(t *testing.T) {
	site := func(name string, from, step float64) *SiteSchema {
		return writtenSchema(t, t.TempDir(), name, table(20, "x,y\n", func(i int) string { return fmt.Sprint(from+float64(i)*step, ",", i%2) }), Source{})
	}
	wantWarnings(t, `column "x" ranges from 50 to 88 in north.json, and from 50000 to 88000 in south.json`, site("north", 50, 2), site("south", 50000, 2000))
	wantWarnings(t, "lie far apart", site("fractions", 0, 0.05), site("percent", 0, 5))
	wantWarnings(t, "", site("children", 0, 1), site("elderly", 65, 1.5))
}
