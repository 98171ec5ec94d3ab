package dataset

import (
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
		{"a,no\nb,yes", "a,No\nb,yes", `column "y" has "No" in south.json, and "no" in north.json`},
		{"icu,0\nb,1", "ICU,0\nb,1", `column "x" has "ICU" in south.json, and "icu" in north.json`},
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
