package golden

import (
	"cmp"
	"encoding/json"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
)

// Record is a case of a file in which inputs and results stand side by side.
type Record struct {
	*testing.T
	Values
	Rel, Abs float64 // the tolerance, as in [Case.Near]
}

// Records runs every case of the package's files through the function of its file's name, as
// subtests. A file without a function fails, and so does a function without a file.
func Records(t *testing.T, replays map[string]func(r Record)) {
	t.Helper()
	if files, err := filepath.Glob(filepath.Join(Dir, "*.json.gz")); len(files) != len(replays) {
		t.Errorf("%d golden files in %s for %d functions: %v", len(files), Dir, len(replays), err)
	}
	for _, name := range slices.Sorted(maps.Keys(replays)) {
		RecordsOf(t, filepath.Join(Dir, name+".json.gz"), replays[name])
	}
}

// RecordsOf runs the cases of one file.
func RecordsOf(t *testing.T, path string, replay func(r Record)) {
	t.Helper()
	var f struct {
		Rule      string
		Tolerance struct{ Rel, Abs float64 }
		Cases     []Values
	}
	b, err := Open(path)
	if err = cmp.Or(err, json.Unmarshal(b, &f)); err != nil {
		t.Fatal(err)
	}
	for _, c := range f.Cases {
		t.Run(f.Rule+"/"+c.Text("name"), func(t *testing.T) { replay(Record{t, c, f.Tolerance.Rel, f.Tolerance.Abs}) })
	}
}

// In is the record under a name.
func (r Record) In(name string) Record { r.Values = r.Of(name); return r }

// Each are the records of a list.
func (r Record) Each(name string) (all []Record) {
	for _, x := range r.List(name) {
		r.Values = x.(map[string]any)
		all = append(all, r)
	}
	return all
}

// Flat are the numbers under a name, in their order.
func (r Record) Flat(name string) (x []float64) {
	r.Helper()
	if !r.Has(name) {
		r.Fatalf("the case has no %s", name)
	}
	flat(reflect.ValueOf(r.Values[name]), &x)
	return x
}

// Rows is a matrix.
func (r Record) Rows(name string) [][]float64 { return Get[[][]float64](r.Values, name) }

// Want compares numbers, however they are nested, with those under a name.
func (r Record) Want(name string, got any) {
	r.Helper()
	r.Same(name, got, r.Flat(name))
}

// Same compares numbers, however they are nested.
func (r Record) Same(name string, got, want any) {
	r.Helper()
	var g, w []float64
	flat(reflect.ValueOf(got), &g)
	flat(reflect.ValueOf(want), &w)
	(&Case{T: r.T, tolerance: tolerance{r.Rel, r.Abs}}).Near(Values{name: w}, name, g)
}
