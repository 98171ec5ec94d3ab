package dataset

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Comparable are the pairs that the recorded cases name.
func TestGoldenPairs(t *testing.T) {
	dir := "../../../objective/testdata/golden"
	if golden := os.Getenv("TRIBUTARY_GOLDEN"); golden != "" {
		dir = filepath.Join(golden, "objectives")
	}
	b, err := os.ReadFile(filepath.Join(dir, "antidote_pairs-default.json"))
	if err != nil {
		t.Fatal(err)
	}
	var g struct {
		Cases []struct {
			Name   string
			Inputs struct {
				Discrete   [][]float32
				Continuous [][]float32
				Sensitive  []int
				Words      int     `json:"max_discrete"`
				Numbers    float32 `json:"max_continuous"`
			}
			Expect struct{ Pairs [][2]int }
		}
	}
	if err := json.Unmarshal(b, &g); err != nil {
		t.Fatal(err)
	}
	for _, c := range g.Cases {
		in := &c.Inputs
		var columns []Column
		for range in.Discrete[0] {
			columns = append(columns, Column{Levels: []string{"one"}})
		}
		columns = append(columns, Column{Features: len(in.Continuous[0])})
		x := func(i int) []float32 { return slices.Concat(in.Discrete[i], in.Continuous[i]) }
		pairs := [][2]int{}
		for i := range in.Sensitive {
			for j := range in.Sensitive {
				if _, ok := (likeness{in.Words, in.Numbers}).compare(columns, x(i), x(j)); ok && in.Sensitive[i] != in.Sensitive[j] {
					pairs = append(pairs, [2]int{i, j})
				}
			}
		}
		if !slices.Equal(pairs, c.Expect.Pairs) {
			t.Errorf("%s: pairs %v, want %v", c.Name, pairs, c.Expect.Pairs)
		}
	}
}

// hired is a file in which jobs follow from sex.
func hired(t *testing.T, apart int) Source {
	var b strings.Builder
	b.WriteString("sex,job,points,hired\n")
	for i := range 80 {
		fmt.Fprintf(&b, "%s,%s,%d,%s\n", []string{"f", "m"}[i%2], []string{"nurse", "smith"}[i%2], 100*(i/2%20)+i%2*(3+apart), []string{"no", "yes"}[i/2%2])
	}
	path := filepath.Join(t.TempDir(), "hired.csv")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return Source{Name: "csv", Path: path, ByRange: true, Columns: map[string]string{Counterpart: "sex"}}
}

// Rows of a data frame get the nearest row of the other group; the group is no feature.
func TestCounterparts(t *testing.T) {
	set, err := hired(t, 0).Load(1)
	if err != nil {
		t.Fatal(err)
	}
	d := set.Train
	copies := d.Column(Counterpart).Copies
	if d.Dim != 3 || len(copies) != len(d.X) {
		t.Fatalf("%d features, %d of copies for %d", d.Dim, len(copies), len(d.X))
	}
	for i := range d.N {
		x, copied := d.row(i), copies[i*d.Dim:][:d.Dim]
		if x[0] == copied[0] || max(x[2]-copied[2], copied[2]-x[2]) > 0.1 {
			t.Errorf("%v has the counterpart %v", x, copied)
		}
	}
	many := &Examples{N: maxPaired + 1, Beside: []Beside{{Name: Counterpart, Data: []float64{0}}}}
	for want, err := range map[string]error{
		"data.columns.counterpart: nobody has a counterpart": func() error { _, err := hired(t, 1e5).Load(1); return err }(),
		"data.columns.counterpart: 32769 examples are too":   many.pair(nil),
	} {
		if !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
