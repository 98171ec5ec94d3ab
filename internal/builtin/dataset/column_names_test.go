package dataset

import (
	"fmt"
	"strings"
	"testing"
)

// branches is a data frame of five columns below the given header.
func branches(header string) string {
	return table(60, header+"\n", func(i int) string { return fmt.Sprintf("s%d,%d,%d,o%d,%d", i%3, i*7%50, 1+i%4, i%5, i%11) })
}

func TestFieldsFindColumnsInAnotherCase(t *testing.T) {
	const header = "SHOP,WAIT,ÄRA,OWNER,WAIT_2"
	for name, source := range map[string]func(spell func(string) string) Source{
		"label":  func(spell func(string) string) Source { return Source{Label: spell("SHOP")} },
		"client": func(spell func(string) string) Source { return Source{Label: "SHOP", Client: spell("OWNER")} },
		"ignore": func(spell func(string) string) Source { return Source{Label: "SHOP", Ignore: []string{spell("WAIT*")}} },
		"words":  func(spell func(string) string) Source { return Source{Label: "SHOP", Words: []string{spell("ÄRA")}} },
		"columns": func(spell func(string) string) Source {
			return Source{Label: "SHOP", Columns: map[string]string{Weights: spell("ÄRA")}}
		},
	} {
		got, want := mustDescribe(t, name, branches(header), source(strings.ToLower)), mustDescribe(t, name, branches(header), source(strings.ToUpper))
		if got.Digest != want.Digest {
			t.Errorf("data.%s in small letters gives other data: %d features, want %d", name, got.Features, want.Features)
		}
	}
}

// The label's name proves that the first line is a header, also in another case and in the parts of a folder.
func TestLabelInAnotherCaseProvesHeader(t *testing.T) {
	text := table(30, "Ash,basic,PAID\n", towns)
	if sum := mustDescribe(t, "a file", text, Source{Label: "paid"}); !sum.Header || sum.Rows != 30 {
		t.Errorf("a file: header %v, %d rows", sum.Header, sum.Rows)
	}
	sum, err := Source{Name: "csv", Path: folderOf(t, map[string]string{"a.csv": text, "b.csv": text}), Label: "paid"}.Describe()
	if err != nil || sum.Rows != 60 {
		t.Errorf("a folder: %d rows, %v", sum.Rows, err)
	}
}

func TestExactNameWins(t *testing.T) {
	text := branches("shop,wait,WAIT,owner,Wait_2")
	all := mustDescribe(t, "all", text, Source{Label: "shop"}).Features
	if got := mustDescribe(t, "pattern", text, Source{Label: "shop", Ignore: []string{"wait*"}}).Features; got != all-1 {
		t.Errorf("a pattern that matches one column exactly leaves %d of %d features", got, all)
	}
	for _, s := range []Source{{Label: "Wait"}, {Label: "shop", Client: "Wait"}, {Label: "shop", Ignore: []string{"wAit*"}},
		{Label: "shop", Words: []string{"Wait"}}, {Label: "shop", Columns: map[string]string{Weights: "Wait"}}} {
		if _, err := described(t, text, s); err == nil || !strings.Contains(err.Error(), `fits both "wait" and "WAIT"`) {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

func TestListsOfNamesAreShort(t *testing.T) {
	names := []string{strings.Repeat("é", 5000)}
	for i := range 500 {
		names = append(names, fmt.Sprint("column_", i))
	}
	if got := list(names, 100); len([]rune(got)) > 400 || !strings.Contains(got, "é…, column_0, ") || !strings.HasSuffix(got, " more") {
		t.Errorf("got %d bytes: %.500s", len(got), got)
	}
}
