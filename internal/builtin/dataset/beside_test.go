package dataset

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// buyers is a file with a column for each kind of use.
func buyers(t *testing.T, rows int) Source {
	var b strings.Builder
	b.WriteString("age,region,price,bought\n")
	for i := range rows {
		fmt.Fprintf(&b, "%d,%s,%d.5,%s\n", 20+i%37, []string{"north", "south", "west"}[i%3], i, []string{"no", "yes"}[i%2])
	}
	path := filepath.Join(t.TempDir(), "people.csv")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return Source{Name: "csv", Path: path}
}

// Columns for an objective are no features, and go where their rows go.
func TestColumns(t *testing.T) {
	s := buyers(t, 60)
	s.Columns = map[string]string{"group": "region", "bid": "price"}
	set, err := s.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	if set.Train.Dim != 1 {
		t.Errorf("%d features, want the age alone", set.Train.Dim)
	}
	for part, d := range map[*Examples][]int{set.Train: set.Split.Train, set.Test: set.Split.Test} {
		for i, row := range d {
			if bid, group := part.Column("bid").Data[i], part.Column("group").Data[i]; bid != float64(row)+0.5 || group != float64(row%3) {
				t.Fatalf("row %d has bid %v and group %v", row, bid, group)
			}
		}
	}
	plain, err := buyers(t, 60).Load(1)
	if err != nil || plain.Digest == set.Digest {
		t.Errorf("the digest is the same without columns (%v)", err)
	}
	s.Columns = map[string]string{"bid": "cost", "group": "bought"}
	_, err = s.Load(1)
	for _, want := range []string{`data.columns.bid: want a column other than the label, got "cost"; there are age, region, price, bought`, `data.columns.group: want a column other than the label, got "bought"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %s", err, want)
		}
	}
}

// Cells that are missing in such a column, or no numbers among numbers, are named and not
// taken for anything.
func TestColumnsThatAreUnclear(t *testing.T) {
	for cell, want := range map[string]string{
		"":      "data.columns.bid: bid lacks 1 cells",
		"abc 7": "data.columns.bid: bid has numbers, but for 1 cells, the first in line 2: \"abc 7\"",
	} {
		var b strings.Builder
		fmt.Fprintf(&b, "age,bid,bought\n30,%s,no\n", cell)
		for i := range 60 {
			fmt.Fprintf(&b, "%d,%d.5,%s\n", 20+i%31, i, []string{"no", "yes"}[i%2])
		}
		path := filepath.Join(t.TempDir(), "unclear.csv")
		if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Source{Name: "csv", Path: path, Columns: map[string]string{"bid": "bid"}}.Load(1)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", cell, err, want)
		}
	}
}

// Data sets that are made have all that they promise, finite and with both classes.
func TestMade(t *testing.T) {
	for _, r := range recipes {
		set, err := Source{Name: r.name}.Load(1)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range []*Examples{set.Train, set.Test} {
			seen := make([]int, d.Classes)
			for _, c := range d.Y {
				seen[c]++
			}
			if slices.Min(seen)*5 < d.N/d.Classes || len(d.X) != d.N*d.Dim {
				t.Errorf("%s: %d examples by class %v", r.name, d.N, seen)
			}
			for _, b := range d.Beside {
				if len(b.Data) != d.N*b.Width && len(b.Copies) != d.N*b.Width*d.Dim {
					t.Errorf("%s: %s has %d numbers and %d features for %d examples", r.name, b.Name, len(b.Data), len(b.Copies), d.N)
				}
			}
		}
	}
}

// Classes become rare in order, weights make up for it, and what is beside examples stays
// with them.
func TestTail(t *testing.T) {
	set, err := Source{Name: "digits", Trial: Trial{Tail: 10, Balance: true}}.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	count, weight := make([]int, 10), make([]float64, 10)
	for i, c := range set.Train.Y {
		count[c]++
		weight[c] += set.Train.Column(Weights).Data[i]
	}
	if !slices.IsSortedFunc(count[1:], func(a, b int) int { return b - a }) || count[0] < 9*count[9] || count[0] > 11*count[9] {
		t.Errorf("examples by class: %v", count)
	}
	for c, w := range weight {
		if want := float64(set.Train.N) / 10; w < 0.999*want || w > 1.001*want {
			t.Errorf("class %d weighs %v, want %v", c, w, want)
		}
	}
	kept, err := Source{Name: "auctions", Trial: Trial{Keep: 50}}.Load(1)
	if err != nil || len(kept.Train.Column("bid").Data) != 50 {
		t.Errorf("50 examples have bids of others (%v)", err)
	}
}
