package dataset

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func siteFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "site.csv")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestClientsReadByTheSharedSchema(t *testing.T) {
	schema, _, err := Source{Name: "csv", Path: siteFile(t, "age,ward,outcome\n20,icu,ill\n60,day,well\n20,day,well\n60,day,ill\n"), ByRange: true}.Schema()
	if err != nil {
		t.Fatal(err)
	}
	const site = "outcome;note;ward;age\nwell;x;icu;30\nill;y;maternity;60\nill;z;day;\ncured;z;day;20\n"
	d, notes, err := schema.ReadExamples(siteFile(t, site), SiteOptions{AcceptLoss: true})
	if err != nil {
		t.Fatal(err)
	}
	if want := []float32{0.25, 0, 1, 1, 0.75, 0.25, 0.5, 1, 0}; !slices.Equal(d.X, want) || !slices.Equal(d.Y, []int32{1, 0, 0}) {
		t.Errorf("got %v and %v, want %v", d.X, d.Y, want)
	}
	for _, want := range []string{`"ward": 1 cells count as missing because they are words such as "maternity"`, `"age": 1 missing cells`, `a label such as "cured"`} {
		if !strings.Contains(strings.Join(notes, "\n"), want) {
			t.Errorf("%q lacks %q", notes, want)
		}
	}
	if d, _, err := schema.ReadExamples(siteFile(t, site), SiteOptions{Missing: MissingDrop, AcceptLoss: true}); err != nil || d.N != 1 {
		t.Errorf("with drop: %+v, %v", d, err)
	}
	if _, _, err := schema.ReadExamples(siteFile(t, site), SiteOptions{Missing: MissingError}); err == nil || !strings.Contains(err.Error(), `line 3, column "ward"`) {
		t.Errorf("with error: %v", err)
	}
	for text, want := range map[string]string{
		"age,outcome\n30,ill\n":               "columns that are not there: ward",
		`{"age":30,"outcome":"ill"}`:          "columns that are not there: ward",
		"age,ward\n30,icu\n":                  `column "outcome", which has the label, is not there`,
		"age,ward,outcome\n":                  "no rows",
		"age,ward,outcome\n30,icu,deceased\n": "no row can be used",
	} {
		if _, _, err := schema.ReadExamples(siteFile(t, text), SiteOptions{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// WriteParts itself compares the files with the examples, so these data frames only have to pass.
func TestWriteParts(t *testing.T) {
	for _, x := range []struct {
		head, row string
		source    Source
	}{
		{"id;dose;day;ward;y\n", "p%[1]d;%[1]d,5;2024-03-%02[1]d;\"a;%[2]d\";%[2]d\n", Source{Ignore: []string{"id"}}},
		{"", "%d,7,%d\n", Source{}},
		{"", `{"x":%d.25,"y":"c%d"}` + "\n", Source{}},
		{"x,z,y\n,1,0\n", "%d,1,%d\n", Source{Missing: MissingDrop}},
		{"x,z,y\n,1,0\n,2,1\n", "%d,1,%d\n", Source{Missing: MissingMean}},
	} {
		text := x.head
		for i := range 20 {
			text += fmt.Sprintf(x.row, i+1, i%2)
		}
		x.source.Name, x.source.Path = "csv", siteFile(t, text)
		set, err := x.source.Load(1)
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		path := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
		if err := set.WriteParts(x.source, [][]int{{5, 0, 1, 9}, {2}}, path); err != nil {
			t.Errorf("%q: %v", x.row, err)
		}
		if d, _, err := set.SharedSchema().ReadExamples(path(0), SiteOptions{}); err != nil || d.N != 4 || d.Y[0] != set.Train.Y[5] {
			t.Errorf("%q: %+v, %v", x.row, d, err)
		}
	}
}
