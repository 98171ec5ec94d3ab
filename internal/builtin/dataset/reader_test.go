package dataset

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

// people is a data frame with all that one has: words, gaps, an index, a column to
// ignore.
func people(n int) string {
	return table(n, ",name,age,town,fare,died\n", func(i int) string {
		return fmt.Sprintf("%d,n%d,%s,%s,%d.25,%s", i, i, []string{"", "30", "41.5"}[i%3], []string{"Ulm", "Aalen", ""}[i/2%3], i*i%97, []string{"no", "yes"}[i*7%5%2])
	})
}

// examples reads all rows that a model with the schema is asked about.
func examples(t *testing.T, s *Schema, text string) (x []float32, classes []int) {
	t.Helper()
	b, err := json.Marshal(s) // as it travels
	if err != nil {
		t.Fatal(err)
	}
	if s, err = DecodeSchema(b); err != nil {
		t.Fatal(err)
	}
	r, err := s.NewReader(strings.NewReader(text), "")
	if err != nil {
		t.Fatal(err)
	}
	for {
		row := make([]float32, s.Dim())
		got, err := r.Next(row)
		if err == io.EOF {
			return x, classes
		}
		if err != nil {
			t.Fatal(err)
		}
		x, classes = append(x, row...), append(classes, got.Class)
	}
}

// Whoever uses a model sees each row as training did, bit for bit.
func TestReaderSeesWhatTrainingSaw(t *testing.T) {
	sparse := table(60, "", func(i int) string { return fmt.Sprintf("%d 4:%d 1:%d.5", i%2, i%5, i%7) })
	bare := table(60, "", func(i int) string { return fmt.Sprintf("%d,%d,%d.5", i%2, i%5, i%7) })
	money := table(60, "pay;age;town;kind\n", func(i int) string {
		return fmt.Sprintf("%d.%03d €;%d,5;%s;%d", 1+i%7, i*37%1000, i%9, []string{"Köln", "Ko\u0308ln", "Ulm"}[i%3], i%2)
	})
	times := table(60, "ms,kind\n", func(i int) string { return fmt.Sprintf("%d,%d", 1_700_000_000_000+i*i%97, i%2) })
	weights := table(60, "", func(i int) string { return fmt.Sprintf("%d:0.5 1:%d.5 4:%d", i%2*2, i%7, i%5) })
	objects := table(60, "", func(i int) string { return fmt.Sprintf(`{"a": %d.125, "b": "%d,5", "c": %t}`, i%7, i%5, i%2 == 0) })
	for _, c := range []struct {
		name   string
		source Source
		text   string
	}{
		{"thousands, units and words in two spellings", Source{Name: "csv"}, money},
		{"times in milliseconds", Source{Name: "csv"}, times},
		{"libsvm with weights", Source{Name: "libsvm"}, weights},
		{"JSON", Source{Name: "csv", Decimal: DecimalComma}, objects},
		{"csv", Source{Name: "csv", Missing: "mean", Ignore: []string{"name"}}, people(60)},
		{"csv without a header", Source{Name: "csv", Label: "first"}, bare},
		{"libsvm", Source{Name: "libsvm"}, sparse},
	} {
		c.source.Path = write(t, t.TempDir(), "data", []byte(c.text))
		set, err := c.source.Load(5)
		if err != nil {
			t.Fatal(err)
		}
		x, classes := examples(t, set.Schema, c.text)
		dim := set.Schema.Dim()
		for part, indices := range map[*Examples][]int{set.Train: set.Split.Train, set.Test: set.Split.Test} {
			for i, k := range indices {
				if !slices.Equal(x[k*dim:(k+1)*dim], part.X[i*dim:(i+1)*dim]) || classes[k] != int(part.Y[i]) {
					t.Fatalf("%s: row %d is read as %v of class %d, training had %v of %d", c.name, k+1, x[k*dim:(k+1)*dim], classes[k], part.X[i*dim:(i+1)*dim], part.Y[i])
				}
			}
		}
	}
}

// Rows come with the label or without, in any order of columns, as CSV or JSON.
func TestReaderForms(t *testing.T) {
	path := write(t, t.TempDir(), "data", []byte(people(60)))
	set, err := Source{Name: "csv", Path: path, Missing: "mean", Ignore: []string{"name"}}.Load(5)
	if err != nil {
		t.Fatal(err)
	}
	want, classes := examples(t, set.Schema, "age,town,fare,died\n30,Ulm,7.25,yes\n,Aalen,1,no\n")
	if !slices.Equal(classes, []int{1, 0}) {
		t.Errorf("classes %v", classes)
	}
	for name, text := range map[string]string{
		"without the label":      "age,town,fare\n30,Ulm,7.25\n,Aalen,1\n",
		"in another order":       "fare;x;town;age\n7,25;0;Ulm;30\n1;0;Aalen;NA\n",
		"without a header":       "30,Ulm,7.25\n,Aalen,1\n",
		"all cells, no header":   "1,n,30,Ulm,7.25,?\n2,n,,Aalen,1,?\n",
		"all but the label":      "1,n,30,Ulm,7.25\n2,n,,Aalen,1\n",
		"JSON":                   `{"age": 30, "town": "Ulm", "fare": 7.25}` + "\n" + `{"town": "Aalen", "fare": 1, "age": null, "more": [1]}`,
		"with a byte order mark": "\ufeffage,town,fare\r\n30,Ulm,7.25\r\n,Aalen,1\r\n",
	} {
		if got, classes := examples(t, set.Schema, text); !slices.Equal(got, want) || !slices.Equal(classes, []int{-1, -1}) {
			t.Errorf("%s: %v of classes %v, want %v", name, got, classes, want)
		}
	}
	for text, want := range map[string]string{
		"age,fare\n1,2\n":         "the model needs columns that are not there: town",
		"a,b,c\n1,2,3\n":          "line 1 has none of the columns that the model was trained on: age, town, fare",
		"1,2\n":                   `line 1: 2 cells, and the model was trained on rows of 6 with the label (column "died")`,
		"age,town,fare\nx,Ulm,1":  `line 2, column "age": "x" is not a number`,
		`{"age": 1}` + "\n[1, 2]": "row 2: want a JSON object on each line",
	} {
		r, err := set.Schema.NewReader(strings.NewReader(text), "")
		for err == nil {
			_, err = r.Next(make([]float32, set.Schema.Dim()))
		}
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// A single new row is read as the whole data frame was.
func TestReaderKeepsNotation(t *testing.T) {
	text := table(60, "pay;n;age;kind\n", func(i int) string { return fmt.Sprintf("%d.%03d €;%d;%d,5;%d", 1+i%7, i*37%1000, i%11*99, i%9, i%2) })
	set, err := Source{Name: "csv", Path: write(t, t.TempDir(), "data", []byte(text))}.Load(5)
	if err != nil {
		t.Fatal(err)
	}
	want, _ := examples(t, set.Schema, "pay,n,age\n1400,1200,3.125\n")
	for _, text := range []string{
		"pay;n;age\n1.400 €;1.200;3,125\n", "1.400;1200;3,125\n", "pay;n;age\n1400;1.200;3,125\n",
		`{"pay": "1.400 €", "n": "1.200", "age": "3,125"}`, `{"pay": 1400, "n": 1200.0, "age": 3.125}`, `[{"pay": 1400, "n": 1200, "age": 3.125}]`,
	} {
		if got, _ := examples(t, set.Schema, text); !slices.Equal(got, want) {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
}

// Each row below the names has an answer, also one of dashes; units have none.
func TestReaderRows(t *testing.T) {
	text := table(60, "a,b,kind\n", func(i int) string { return fmt.Sprintf("%d,%d,%d", i%7, i%5, i%2) })
	set, err := Source{Name: "csv", Missing: "mean", Path: write(t, t.TempDir(), "data", []byte(text))}.Load(5)
	if err != nil {
		t.Fatal(err)
	}
	for first, want := range map[string]int{"-,-\n": 61, "cm,kg\n": 60, "1,2\n": 61} {
		text := "a,b\n" + first + strings.Repeat("3,4\n", 60)
		if _, classes := examples(t, set.Schema, text); len(classes) != want {
			t.Errorf("first row %q: %d rows, want %d", first, len(classes), want)
		}
	}
}

// A model of an earlier release may tell spellings apart that look the same.
func TestReaderOldSpellings(t *testing.T) {
	s := &Schema{Format: "csv", Header: true, Cells: 2, Label: Column{Name: "c", At: 1}, Classes: []string{"x", "y"},
		Columns: []Column{{Name: "a", Levels: []string{"Ko\u0308ln", "Köln"}}}}
	x, _ := examples(t, s, "a\nKo\u0308ln\nKöln\n\u00a0Köln\n")
	if want := []float32{1, 0, 0, 1, 0, 1}; !slices.Equal(x, want) {
		t.Errorf("got %v, want %v", x, want)
	}
}

// Without means a row that lacks a cell has no prediction; a word that training
// did not have counts as none.
func TestReaderGaps(t *testing.T) {
	path := write(t, t.TempDir(), "data", []byte(people(60)))
	set, err := Source{Name: "csv", Path: path, Missing: "drop", Ignore: []string{"name"}}.Load(5)
	if err != nil {
		t.Fatal(err)
	}
	r, err := set.Schema.NewReader(strings.NewReader("age,town,fare\n1,,1\n1,Bonn,1\n"), "")
	if err != nil {
		t.Fatal(err)
	}
	x := make([]float32, set.Schema.Dim())
	if row, err := r.Next(x); err != nil || row.Missing != `column "town"` || row.Line != 2 {
		t.Errorf("a row with a gap: %+v, %v", row, err)
	}
	if row, err := r.Next(x); err != nil || row.Missing != "" || x[1] != 0 || x[2] != 0 || r.Unknown() != 1 {
		t.Errorf("a row with an unknown word: %+v, %v, %v", row, x, err)
	}
}

// The digest tells other data, wherever the file lies.
func TestDigest(t *testing.T) {
	digest := func(text string, s Source) string {
		s.Name, s.Path = "csv", write(t, t.TempDir(), "data", []byte(text))
		set, err := s.Load(1)
		if err != nil {
			t.Fatal(err)
		}
		if sum, err := s.Describe(); err != nil || sum.Digest != set.Digest {
			t.Errorf("described as %+v, %v; loaded as %s", sum, err, set.Digest)
		}
		return set.Digest
	}
	text := table(40, "a,c\n", func(i int) string { return fmt.Sprintf("%d,%d", i%9, i%2) })
	first := digest(text, Source{})
	if digest(text, Source{}) != first || digest(strings.ReplaceAll(text, ",", ";"), Source{}) != first {
		t.Error("the same values have another digest")
	}
	for name, other := range map[string]string{"value": strings.Replace(text, "\n8,", "\n7,", 1), "class": strings.Replace(text, "8,0", "8,1", 1), "name": "b" + text[1:], "row": text + "1,1\n"} {
		if other == text || digest(other, Source{}) == first {
			t.Errorf("another %s has the same digest", name)
		}
	}
}

func FuzzReader(f *testing.F) {
	csv := &Schema{Format: "csv", Header: true, Cells: 3, Label: Column{Name: "c", At: 2}, Classes: []string{"x", "y"},
		Columns: []Column{{Name: "a", Max: 2}, {Name: "b", At: 1, Levels: []string{"u", "v"}}}}
	libsvm := &Schema{Format: "libsvm", Classes: []string{"0", "1"}, Columns: []Column{{Features: 4, Max: 1}}}
	images := &Schema{Format: "images", Classes: []string{"0", "1"}, Columns: []Column{{Features: 4, Max: 255}}, Height: 2, Width: 2}
	f.Add([]byte("a,b,c\n1,u,x\n"))
	f.Add([]byte("{\"a\": 1}\n"))
	f.Add([]byte("1 1:2 3:4\n2:3"))
	f.Add(idx([]uint32{1, 2, 2}, 7, 8, 9, 10))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, s := range []*Schema{csv, libsvm, images} {
			x := make([]float32, s.Dim())
			r, err := s.NewReader(strings.NewReader(string(b)), "")
			for err == nil {
				var row Row
				if row, err = r.Next(x); err == nil && (row.Class >= len(s.Classes) || slices.ContainsFunc(x, func(v float32) bool { return v != v })) {
					t.Fatalf("%+v, %v", row, x)
				}
			}
		}
	})
}

func FuzzSchema(f *testing.F) {
	f.Add([]byte(`{"format":"csv","cells":2,"label":{"at":1},"classes":["a","b"],"columns":[{"max":3,"levels":["u"]}]}`))
	f.Add([]byte(`{"format":"libsvm","classes":["a","b"],"columns":[{"features":1048576}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeSchema(b)
		if err != nil || s.Dim() > 1<<12 {
			return
		}
		r, err := s.NewReader(strings.NewReader("1,2\n3,4\n"), "")
		for err == nil {
			_, err = r.Next(make([]float32, s.Dim()))
		}
	})
}
