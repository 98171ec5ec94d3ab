package dataset

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"

	"tributary/internal/base/reading"
)

// fromText opens a text in memory.
func fromText(text string) opener {
	return func() (io.ReadCloser, error) {
		r, err := unpack(strings.NewReader(text))
		return io.NopCloser(r), err
	}
}

// Files as people have them: what stands in them, and what is read.
func TestCSV(t *testing.T) {
	for _, c := range []struct {
		name, text string
		source     Source
		x          []float32
		y          []int32
		classes    string
	}{
		{"label last", "1,2,0\n3,4,1\n", Source{}, []float32{1, 2, 3, 4}, []int32{0, 1}, "0 1"},
		{"label first", "0,1,2\n1,3,4", Source{Label: "first"}, []float32{1, 2, 3, 4}, []int32{0, 1}, "0 1"},
		{"label by number", "1,0,2\n3,1,4", Source{Label: "2"}, []float32{1, 2, 3, 4}, []int32{0, 1}, "0 1"},
		{"header", "a,b,class\n1,2,0\n3,4,1\n", Source{Label: "last"}, []float32{1, 2, 3, 4}, []int32{0, 1}, "0 1"},
		{"header over a label of numbers", "1,2,class\n1,2,0\n3,4,1\n", Source{}, []float32{1, 2, 3, 4}, []int32{0, 1}, "0 1"},
		{"by name", "a, class,b\n1,0,2\n3,1,4\n", Source{Label: "class"}, []float32{1, 2, 3, 4}, []int32{0, 1}, "0 1"},
		{"words", "1,2,no\r\n3,4, yes \r\n5,6,no\r\n", Source{}, []float32{1, 2, 3, 4, 5, 6}, []int32{0, 1, 0}, "no yes"},
		{"by value", "1,10\n2,9\n3,-1.5\n4,9.0", Source{}, []float32{1, 2, 3, 4}, []int32{2, 1, 0, 1}, "-1.5 9 10"},
		{"quotes", "\"1\",\"2\",\"a\"\n-3e1,.5,b\n", Source{}, []float32{1, 2, -30, 0.5}, []int32{0, 1}, "a b"},
		{"byte order mark, quoted header, CRLF", "\ufeff\"size\",\"class\"\r\n1.5,a\r\n\"2\",b\r\n,\r\n", Source{Label: "class"}, []float32{1.5, 2}, []int32{0, 1}, "a b"},
		{"semicolons and decimal commas", "size;weight;class\n1,5;2;a\n-2,25;1,5e1;b\n", Source{}, []float32{1.5, 2, -2.25, 15}, []int32{0, 1}, "a b"},
		{"semicolons without a header", "1,5;2,5;0\n3,5;4,5;1\n", Source{}, []float32{1.5, 2.5, 3.5, 4.5}, []int32{0, 1}, "0 1"},
		{"tabs, with an empty cell", "a\tb\tc\n1\t\tx\n2\t3\ty\n4\t5\ty", Source{Missing: "drop"}, []float32{2, 3, 4, 5}, []int32{1, 1}, "x y"},
		{"separator hint", "sep=;\r\na;c\r\n1;x\r\n2;y\r\n", Source{}, []float32{1, 2}, []int32{0, 1}, "x y"},
		{"separator by hand", "a:b;c\n1:x\n2:y\n", Source{Separator: ":"}, []float32{1, 2}, []int32{0, 1}, "x y"},
		{"commas in quotes", "name;c\n\"1\";x\n2;\"y, or z\"\n", Source{}, []float32{1, 2}, []int32{0, 1}, "x y, or z"},
		{"inches", "a,size,c\n1,5\" pipe,x\n2,6\" pipe,y\n", Source{}, []float32{1, 1, 0, 2, 0, 1}, []int32{0, 1}, "x y"},
		{"words as features", "colour,n,c\nred,1,x\nblue,2,y\nred,3,y\n", Source{}, []float32{0, 1, 1, 1, 0, 2, 0, 1, 3}, []int32{0, 1, 1}, "x y"},
		{"words without a header", "red,x\nblue,y\nred,y\n", Source{}, []float32{0, 1, 1, 0, 0, 1}, []int32{0, 1, 1}, "x y"},
		{"missing cells dropped", "a,b,c\n1,NA,x\n2,?,x\n3,nan,x\n4,,x\n5,n/a,x\n6,7,x\n8,9,y\n8,9,\n", Source{Missing: "drop"}, []float32{6, 7, 8, 9}, []int32{0, 1}, "x y"},
		{"ignored", "id_1,a,id_2,c\n7,1,q,x\n8,2,r,y\n", Source{Ignore: []string{"id_*"}}, []float32{1, 2}, []int32{0, 1}, "x y"},
		{"separator at the end of lines", "a,c\n1,x,\n2,y,\n", Source{}, []float32{1, 2}, []int32{0, 1}, "x y"},
		{"empty columns and rows", "a,,c\n1,,x\n2,,y\n,,\n", Source{}, []float32{1, 2}, []int32{0, 1}, "x y"},
		{"the same name twice", "a,a,c\n1,2,x\n3,4,y\n", Source{Ignore: []string{"a.1"}}, []float32{1, 3}, []int32{0, 1}, "x y"},
	} {
		d, schema, err := c.source.readCSV(fromText(c.text), &Summary{})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if !slices.Equal(d.X, c.x) || !slices.Equal(d.Y, c.y) || strings.Join(schema.Classes, " ") != c.classes ||
			d.N != len(c.y) || d.Dim != len(c.x)/len(c.y) || d.Classes != len(schema.Classes) {
			t.Errorf("%s: %+v, %+v", c.name, d, schema)
		}
	}
}

// A column that numbers the rows is left out if nobody named it.
func TestRowNumbers(t *testing.T) {
	for name, dim := range map[string]int{"": 1, "Unnamed: 0": 1, "day": 2} {
		text := name + ",a,c\n"
		for i := range 20 {
			text += fmt.Sprintf("%d,%d,%d\n", i+1, i*i%7, i%2)
		}
		sum := &Summary{}
		d, _, err := (&Source{}).readCSV(fromText(text), sum)
		if err != nil || d.Dim != dim {
			t.Fatalf("%q: %+v, %v", name, d, err)
		}
		if said := strings.Contains(sum.Line(), "left out: "); said != (dim == 1) {
			t.Errorf("%q: %s", name, sum.Line())
		}
	}
}

func TestLibSVM(t *testing.T) {
	for _, c := range []struct {
		name, text string
		source     Source
		x          []float32
		y          []int32
	}{
		{"as in the papers", "# comment\n+1 1:0.5 3:2 # more\n\n-1 2:-1\r\n1.0\n", Source{}, []float32{0.5, 0, 2, 0, -1, 0, 0, 0, 0}, []int32{1, 0, 1}},
		{"queries", "1 qid:1 1:5\n0 qid:2 2:6\n", Source{}, []float32{5, 0, 0, 6}, []int32{1, 0}},
		{"from index 0", "1 1:5\n0 0:6\n", Source{}, []float32{0, 5, 6, 0}, []int32{1, 0}},
		{"from index 0, by hand", "1 1:5\n0 2:6\n", Source{ZeroBased: "true"}, []float32{0, 5, 0, 0, 0, 6}, []int32{1, 0}},
		{"weights behind labels", "1:0.5 1:3 2:1\n-1:2 2:4\n", Source{}, []float32{3, 1, 0, 4}, []int32{1, 0}},
		{"lines of a Mac", "1 1:5\r0 2:6\r", Source{}, []float32{5, 0, 0, 6}, []int32{1, 0}},
		{"unsorted", "1 3:3 1:1\n0 2:2\n", Source{}, []float32{1, 0, 3, 0, 2, 0}, []int32{1, 0}},
	} {
		d, _, err := c.source.readLibSVM(fromText(c.text), &Summary{})
		if err != nil || !slices.Equal(d.X, c.x) || !slices.Equal(d.Y, c.y) || d.N != len(c.y) {
			t.Errorf("%s: %+v, %v", c.name, d, err)
		}
	}
}

// table is n rows of what row gives.
func table(n int, header string, row func(i int) string) string {
	var b strings.Builder
	b.WriteString(header)
	for i := range n {
		b.WriteString(row(i) + "\n")
	}
	return b.String()
}

func TestBrokenText(t *testing.T) {
	names := table(200, "name,town,a,c\n", func(i int) string { return fmt.Sprintf("n%d,t%d,1,%d", i, i, i%2) })
	slips := table(100, "age,c\n", func(i int) string { return fmt.Sprintf("%d,%d", i, i%2) }) + "old,0\n"
	price := table(50, "a,price\n", func(i int) string { return fmt.Sprintf("%d,%d.5", i%3, i*i) })
	people := table(50, "a,who\n", func(i int) string { return fmt.Sprintf("%d,p%d", i%3, i) })
	for _, c := range []struct {
		source     Source
		text, want string
	}{
		{Source{Name: "csv"}, "", "no lines"},
		{Source{Name: "csv"}, "1\n2\n", "1 columns with comma between them: want a label and 1 to 131071 features; is data.separator right?"},
		{Source{Name: "csv"}, "1,2\n3\n", "line 2 has 1 cells, the first one 2"},
		{Source{Name: "csv"}, "a,b,c\n1,,x\n,,y\n3,4,\n", "3 rows lack cells, by column: a 1, b 2, c 1; data.missing: mean fills them, drop leaves their rows out"},
		{Source{Name: "csv"}, "1,a\n2,a\n", "column 2 has one value only"},
		{Source{Name: "csv"}, "x,y\n", "no rows below the header"},
		{Source{Name: "csv", Label: "kind"}, "x,y\n1,2\n", `no column "kind" in the first line, which has x, y`},
		{Source{Name: "csv", Ignore: []string{"z*"}}, "x,y\n1,2\n1,3\n", `data.ignore: "z*" matches no column (* stands for any characters, ? for one); there are x, y`},
		{Source{Name: "csv", Ignore: []string{"x"}}, "x,y\n1,2\n1,3\n", "no columns are left to learn from"},
		{Source{Name: "csv"}, names, "more than 64 different words in name, town: leave out what does not help with data.ignore, as in --set 'data.ignore=[name, town]'"},
		{Source{Name: "csv"}, slips, `age has numbers, but for 1 cells, the first in line 102: "old"`},
		{Source{Name: "csv", Rules: reading.Stored(5)}, price, "price looks continuous, with 50 different numbers in 50 rows: set data.regression=true"},
		{Source{Name: "csv"}, people, "who has 50 different words in 50 rows, too many to be classes"},
		{Source{Name: "csv"}, "PK\x03\x04....", "save it as CSV"},
		{Source{Name: "csv"}, "a\x00,\x00b\x00", "UTF-16 without a byte order mark"},
		{Source{Name: "csv"}, "a,b\n1,\x00", "is no text"},
		{Source{Name: "csv"}, "1,a\n2,b\n", "too few examples"},
		{Source{Name: "libsvm"}, "", "no features"},
		{Source{Name: "libsvm"}, "a 1:1\n", `line 1: the label "a" is not a whole number`},
		{Source{Name: "libsvm"}, "0.5 1:1\n", `line 1: the label "0.5" is not a whole number: it looks continuous`},
		{Source{Name: "libsvm"}, "1:1\n", "line 1 has no label"},
		{Source{Name: "libsvm"}, "1:1 2:1\n2:3 4:1\n", "line 1 has no label"},
		{Source{Name: "csv", Encoding: "windows-1252"}, "name,c\n" + strings.Repeat("x\x81y,a\nz,b\n", 9), `name: line 2 has bytes that are no characters in windows-1252`},
		{Source{Name: "libsvm", ZeroBased: "false"}, "1 0:1\n0 1:1", `line 1: index 0, but indexes count from 1 here (data.zero_based)`},
		{Source{Name: "libsvm"}, "1 1:1\n1 2:1 1:3 2:1\n", `line 2: index 2 occurs twice`},
		{Source{Name: "libsvm"}, "1 99999999999999999999:1\n", "want index:value with an index up to 1048576"},
		{Source{Name: "libsvm"}, "1 2\n", `line 1: "2": want index:value`},
		{Source{Name: "libsvm"}, "1 2:x\n", `line 1: "2:x": the value is not a finite number`},
		{Source{Name: "libsvm"}, "1 1048576:1\n0 1:1\n", "2 examples of 1048576 features are too sparse: this reader keeps zeros too"},
	} {
		c.source.Path = write(t, t.TempDir(), "data", []byte(c.text))
		_, err := c.source.Load(1)
		if !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), c.source.Path+": ") || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%+v %.40q: %v\nwant %q", c.source, c.text, err, c.want)
		}
	}
}

// All problems of a file come at once, a line each with its name.
func TestProblemsTogether(t *testing.T) {
	text := table(200, "name,age,c\n", func(i int) string { return fmt.Sprintf("n%d,%s,%d", i, []string{"", "7"}[i%2], i%2) })
	path := write(t, t.TempDir(), "data", []byte(text))
	_, err := Source{Name: "csv", Path: path}.Load(1)
	if err == nil || strings.Count(err.Error(), path+": ") != 2 || strings.Count(err.Error(), "\n") != 1 {
		t.Errorf("got %v", err)
	}
}

// Features are scaled by what the training part says, and only by that; a
// missing cell is the mean there.
func TestFit(t *testing.T) {
	const n = 50
	text := table(n, "", func(i int) string {
		return string(rune('a'+i%2)) + "," + []string{"-30", "10"}[i/2%2] + ",7," + []string{"5", "6", "", "17"}[i%4]
	})
	path := write(t, t.TempDir(), "data.csv.gz", compressed(t, []byte(text)))
	set, err := Source{Name: "csv", Path: path, Label: "first", Missing: "mean", ByRange: true}.Load(3)
	if err != nil {
		t.Fatal(err)
	}
	if len(set.Split.Test) != 10 || set.Train.Dim != 3 || set.Train.Name != "data.csv.gz" {
		t.Fatalf("Load: %+v", set)
	}
	sum, known := 0.0, 0.0
	for _, i := range set.Split.Train {
		if i%4 != 2 {
			sum += []float64{5, 6, 0, 17}[i%4]
			known++
		}
	}
	mean := float32(sum / known)
	for d, indices := range map[*Examples][]int{set.Train: set.Split.Train, set.Test: set.Split.Test} {
		for k, i := range indices {
			third := []float32{5, 6, mean, 17}[i%4]
			want := []float32{float32(i / 2 % 2), 0, float32((float64(third) - 5) / 12)}
			if got := d.X[3*k : 3*k+3]; !slices.Equal(got, want) {
				t.Errorf("example %d: %v, want %v", i, got, want)
			}
		}
	}
	x := []float32{-math.MaxFloat32, math.MaxFloat32}
	s := &Schema{Columns: []Column{{}}}
	s.fit(x)
	if scale(x, s.features()); !slices.Equal(x, []float32{0, 1}) {
		t.Errorf("the widest range: %v", x)
	}
}

func FuzzCSV(f *testing.F) {
	f.Add([]byte("a,b,c\n1,2,x\n3,4,y\n"), "", "mean")
	f.Add([]byte("0,1\n1,3\n"), "first", "")
	f.Add([]byte("k;v\n1,5;3\n2;\"4\n"), "k", "drop")
	f.Add([]byte("# top\n\nk;v;w\nkg;-;\n1.400 €;3,5;x\n700 €;-;y\n1 €;1;x\n2 €;1;x\n3 €;1;y\n"), "", "drop")
	f.Add([]byte("[{\"a\": 1, \"b\": \"x\"}, {\"b\": \"y\", \"a\": null}]"), "", "mean")
	f.Add([]byte("t,c\n1700000000001,p\xeache\n1700000000009,\x81\n"), "", "")
	f.Add([]byte("\ufeffsep=;\nk;v\n1;3\n?;4\n"), "k", "drop")
	f.Fuzz(func(t *testing.T, b []byte, label, missing string) {
		s := Source{Label: label, Missing: missing}
		if d, schema, err := s.readCSV(fromText(string(b)), &Summary{}); err == nil && d.N > 0 {
			if len(d.X) > 64*max(1<<10, len(b)) {
				t.Fatalf("%d values from %d bytes", len(d.X), len(b))
			}
			schema.fit(d.X)
			scale(d.X, schema.features())
			whole(t, d, len(b))
		}
	})
}

func FuzzLibSVM(f *testing.F) {
	f.Add([]byte("1 1:1 3:-.5\n0 2:1 # c\n"))
	f.Add([]byte("1 1048576:1\n0\n"))
	f.Add([]byte("1 qid:3 2:1 0:4\n0\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if d, _, err := (&Source{}).readLibSVM(fromText(string(b)), &Summary{}); err == nil {
			whole(t, d, len(b))
		}
	})
}

// Small files that would fill the memory are refused.
func TestBomb(t *testing.T) {
	bomb := compressed(t, bytes.Repeat([]byte("1"), 20<<20))
	_, err := Source{Name: "csv", Path: write(t, t.TempDir(), "data.gz", bomb)}.Load(1)
	if err == nil || !strings.Contains(err.Error(), "decompresses to more than 256 times its size") {
		t.Errorf("a file of %d bytes: %v", len(bomb), err)
	}
	wide := []byte(strings.Repeat(",", maxColumns) + "1\n")
	if _, err := (Source{Name: "csv", Path: write(t, t.TempDir(), "wide", wide)}).Load(1); err == nil || !strings.Contains(err.Error(), "is data.separator right?") {
		t.Errorf("%d columns: %v", maxColumns+1, err)
	}
}
