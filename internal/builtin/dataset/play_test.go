package dataset

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func play(t *testing.T, text string) (*Set, error) {
	path := filepath.Join(t.TempDir(), "play.txt")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return Source{Name: "shakespeare", Path: path}.Load(1)
}

// A role's speeches are one text, whose characters are told from those before them.
func TestPlay(t *testing.T) {
	set, err := play(t, "ANNE:\nabab\nab\n\nBOB:\n"+strings.Repeat("ba", 40)+"\n\nANNE:\r\nba\r\n\r\nand on\n")
	if err != nil {
		t.Fatal(err)
	}
	d, classes := set.Train, strings.Join(set.Schema.Classes, "")
	if classes != "\n abdno" || d.Dim != 8*len(classes) || d.Classes != len(classes) || set.Test.N == 0 {
		t.Fatalf("classes %q, %d features, %d test examples", classes, d.Dim, set.Test.N)
	}
	// Anne says "abab\nab\nba\nand on\n": 18 characters, of which 3 are for testing.
	mine := 0
	x, y := make([]float32, d.Dim), make([]int32, 1)
	for i := range d.N {
		if d.Owner[i] != 0 {
			continue
		}
		mine++
		d.Gather([]int{i}, x, y)
		seen := ""
		for at := range 8 {
			for c, v := range x[at*len(classes) : (at+1)*len(classes)] {
				if v == 1 {
					seen += classes[c : c+1]
				}
			}
		}
		says := "abab\nab\nba\nand on\n"
		if want := says[max(0, i+1-8) : i+1]; seen != want || classes[y[0]] != says[i+1] {
			t.Errorf("example %d: %q after %q, want %q after %q", i, classes[y[0]], seen, says[i+1], want)
		}
	}
	if mine != 14 {
		t.Errorf("%d examples of the first role, want 14", mine)
	}
	for text, want := range map[string]string{"just\n\nprose": "no line with a speaker", "A:\nx": "too short", "A:\n\xff\xfe": "not UTF-8", "": "no line with a speaker"} {
		if _, err := play(t, text); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "play.txt") {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

// The clients of synthetic data differ by alpha and beta, and are the same everywhere.
func TestSynthetic(t *testing.T) {
	spread := map[float64]float64{}
	for _, beta := range []float64{0, 5} {
		set, err := Source{Name: "synthetic", Beta: beta}.Load(1)
		if err != nil {
			t.Fatal(err)
		}
		d := set.Train
		sum, n := make([]float64, 30), make([]float64, 30)
		for i := range d.N {
			for _, v := range d.X[i*d.Dim : (i+1)*d.Dim] {
				sum[d.Owner[i]] += float64(v) / float64(d.Dim)
			}
			n[d.Owner[i]]++
		}
		for k := range sum {
			if n[k] < 40 {
				t.Errorf("client %d has %v examples", k, n[k])
			}
			spread[beta] += sum[k] / n[k] * sum[k] / n[k] / 30
		}
	}
	if spread[0] > 0.2 || spread[5] < 5 {
		t.Errorf("squares of the clients' means by beta: %v", spread)
	}
}

// A column can say whose a row is. It is no feature then.
func TestClientColumn(t *testing.T) {
	var rows strings.Builder
	rows.WriteString("hospital,x,ill\n")
	for i := range 40 {
		fmt.Fprintf(&rows, "%s,%d,%d\n", []string{"north", "south", "east"}[i%3], i%7, i%2)
	}
	path := filepath.Join(t.TempDir(), "rows.csv")
	if err := os.WriteFile(path, []byte(rows.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	set, err := Source{Name: "csv", Path: path, Client: "hospital"}.Load(3)
	if err != nil {
		t.Fatal(err)
	}
	if set.Train.Dim != 1 || len(set.Train.Owner) != set.Train.N || len(set.Test.Owner) != set.Test.N {
		t.Fatalf("%d features, owners of %d of %d examples", set.Train.Dim, len(set.Train.Owner), set.Train.N)
	}
	for j, i := range set.Split.Train {
		if set.Train.Owner[j] != int32(i%3) {
			t.Errorf("row %d belongs to %d, want %d", i, set.Train.Owner[j], i%3)
		}
	}
	for _, column := range []string{"ill", "town"} {
		if _, err := (Source{Name: "csv", Path: path, Client: column}).Load(3); err == nil || !strings.Contains(err.Error(), "data.client") {
			t.Errorf("column %s: %v", column, err)
		}
	}
}
