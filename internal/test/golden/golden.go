// Package golden replays recorded values of reference implementations in tests: files with
// cases, each with inputs and what is expected, at once or after every step.
package golden

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// Dir has a package's files.
var Dir = filepath.Join("testdata", "golden")

// Values are inputs or expectations by name.
type Values map[string]any

// Step is one of a sequence, whose state is carried on.
type Step struct {
	Inputs, Expect Values
	More           Values `json:"-"` // what a step has beside those
}

// Case is one use of a rule.
type Case struct {
	*testing.T
	Name        string
	Inputs      Values
	Steps       []Step
	Expect      Values
	ExpectFinal Values `json:"expect_final"`
	tolerance   tolerance
}

type tolerance struct{ RTol, ATol float64 }

// Replay runs every case of the package's files whose name begins with prefix through the
// function of its file's name, as subtests. A file without a function fails.
func Replay(t *testing.T, prefix string, replays map[string]func(c *Case)) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(Dir, prefix+"*.json.gz"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden files %s* in %s: %v", prefix, Dir, err)
	}
	for _, path := range files {
		name := strings.TrimSuffix(filepath.Base(path), ".json.gz")
		t.Run(name, func(t *testing.T) {
			replay := replays[name]
			if replay == nil {
				t.Fatal("nothing replays this file")
			}
			replayFile(t, path, replay)
		})
	}
}

// Objective runs every case of the files of one objective that package objective leaves to
// another. root is the way to the module's folder.
func Objective(t *testing.T, root, name string, replay func(c *Case)) {
	t.Helper()
	dir := filepath.Join(root, "objective", "testdata", "golden")
	if other := os.Getenv("TRIBUTARY_GOLDEN"); other != "" {
		dir = filepath.Join(other, "objectives")
	}
	files, err := filepath.Glob(filepath.Join(dir, name+"-*.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no golden files of %s in %s: %v", name, dir, err)
	}
	for _, path := range files {
		t.Run(filepath.Base(path), func(t *testing.T) { replayFile(t, path, replay) })
	}
}

func replayFile(t *testing.T, path string, replay func(c *Case)) {
	b, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var f struct {
		Hyper     Values
		Tolerance struct{ Float64 tolerance }
		Cases     []*Case
	}
	if err := json.Unmarshal(b, &f); err != nil {
		t.Fatal(err)
	}
	for _, c := range f.Cases {
		t.Run(c.Name, func(t *testing.T) {
			c.T, c.tolerance = t, f.Tolerance.Float64
			if c.Inputs == nil {
				c.Inputs = Values{}
			}
			for k, v := range f.Hyper {
				if _, ok := c.Inputs[k]; !ok {
					c.Inputs[k] = v
				}
			}
			replay(c)
		})
	}
}

// Decode decodes a golden file of any form into the value that into points to.
func Decode(t testing.TB, path string, into any) {
	t.Helper()
	b, err := Open(path)
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
}

// Open reads a golden file. In place of a packed one it reads that of the same name below the
// folder in TRIBUTARY_GOLDEN, if that is set.
func Open(path string) ([]byte, error) {
	name, packed := strings.CutSuffix(filepath.Base(path), ".gz")
	if !packed {
		return os.ReadFile(path)
	}
	if other := os.Getenv("TRIBUTARY_GOLDEN"); other != "" {
		found, _ := filepath.Glob(filepath.Join(other, "*", name))
		if len(found) != 1 {
			return nil, fmt.Errorf("TRIBUTARY_GOLDEN: %d files %s in the folders of %s, want one", len(found), name, other)
		}
		return os.ReadFile(found[0])
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}

// Has reports whether there is such a value, and that it is not null.
func (v Values) Has(name string) bool { return v[name] != nil }

// Float is a number; 0 if there is none.
func (v Values) Float(name string) float64 { x, _ := v[name].(float64); return x }

// Int is a whole number.
func (v Values) Int(name string) int { return int(v.Float(name)) }

// Text is a word.
func (v Values) Text(name string) string { x, _ := v[name].(string); return x }

// Bool is true or false.
func (v Values) Bool(name string) bool { x, _ := v[name].(bool); return x }

// Of are the values under a name.
func (v Values) Of(name string) Values { x, _ := v[name].(map[string]any); return x }

// List are the values of a list.
func (v Values) List(name string) []any { x, _ := v[name].([]any); return x }

// Get reads a value of any form, such as [][]float64.
func Get[T any](v Values, name string) (out T) {
	b, err := json.Marshal(v[name])
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		panic(fmt.Sprintf("%s: %v", name, err))
	}
	return out
}

// Near compares numbers of any form with those expected under a name: |got − want| ≤ atol +
// rtol·max|want|, the maximum over all of them. Whole numbers and words must be equal. What
// is not expected is not compared.
func (c *Case) Near(expect Values, name string, got any) {
	c.Helper()
	want, ok := expect[name]
	if !ok {
		return
	}
	var g, w []float64
	var shape [2]string
	shape[0] = flat(reflect.ValueOf(got), &g)
	shape[1] = flat(reflect.ValueOf(want), &w)
	if shape[0] != shape[1] {
		c.Errorf("%s: got %s, want %s: %v, %v", name, shape[0], shape[1], got, want)
		return
	}
	most := 0.0
	for _, x := range w {
		if !math.IsInf(x, 0) {
			most = max(most, math.Abs(x))
		}
	}
	for i, x := range w {
		if d := math.Abs(g[i] - x); g[i] != x && !(d <= c.tolerance.ATol+c.tolerance.RTol*most) {
			c.Errorf("%s[%d] = %v, want %v", name, i, g[i], x)
			return
		}
	}
}

// flat appends the numbers in v and returns its form. Words and null are part of that.
func flat(v reflect.Value, to *[]float64) string {
	for v.IsValid() && (v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer) && !v.IsNil() {
		v = v.Elem()
	}
	if !v.IsValid() {
		return "null"
	}
	switch v.Kind() {
	case reflect.Interface, reflect.Pointer:
		return "null"
	case reflect.Slice, reflect.Array:
		var b strings.Builder
		for i := range v.Len() {
			b.WriteString(flat(v.Index(i), to))
		}
		return "[" + b.String() + "]"
	case reflect.Float64, reflect.Float32:
		*to = append(*to, v.Float())
	case reflect.Int, reflect.Int32, reflect.Int64:
		*to = append(*to, float64(v.Int()))
	case reflect.Bool:
		return fmt.Sprint(v.Bool())
	default:
		return fmt.Sprintf("%q", fmt.Sprint(v.Interface()))
	}
	return "."
}

// Read returns the cases of a file that has a form of its own.
func Read[C any](t *testing.T, name string) []C {
	t.Helper()
	b, err := Open(filepath.Join(Dir, name+".json.gz"))
	var f struct{ Cases []C }
	if err == nil {
		err = json.Unmarshal(b, &f)
	}
	if err != nil || len(f.Cases) == 0 {
		t.Fatalf("golden file %s: %d cases, %v", name, len(f.Cases), err)
	}
	return f.Cases
}
