package dataset

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

// orders has a long tail, a constant column, missing cells, large numbers close together, and words.
func orders(label func(i int) string) string {
	return table(100, "amount,fee,age,stamp,channel,y\n", func(i int) string {
		age := fmt.Sprint(20 + i*7%50)
		if i%9 == 0 {
			age = "NA"
		}
		return fmt.Sprintf("%d,3,%s,%d,%s,%s", 1<<(i*5%17), age, 1700000000+i*13%31, []string{"web", "shop"}[i%2], label(i))
	})
}

func threeClasses(i int) string { return fmt.Sprint(i % 3) }

func loadText(t *testing.T, text string, s Source) *Set {
	t.Helper()
	s.Name, s.Path, s.Missing = "csv", siteFile(t, text), MissingMean
	set, err := s.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func schemaText(t *testing.T, s *Schema) string {
	t.Helper()
	b, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestNumbersAreStandardized(t *testing.T) {
	set := loadText(t, orders(threeClasses), Source{})
	ranged := loadText(t, orders(threeClasses), Source{ByRange: true})
	d, known := set.Train, 0.0
	for _, row := range set.Split.Train {
		known += float64(min(1, row%9)) / float64(d.N)
	}
	for j, variance := range []float64{1, 0, known, 1} {
		var mean, square float64
		for i := range d.N {
			x := float64(d.X[i*d.Dim+j])
			mean += x / float64(d.N)
			square += x * x / float64(d.N)
		}
		if !(math.Abs(mean) < 1e-6 && math.Abs(square-variance) < 1e-6) {
			t.Errorf("feature %d has the mean %v and the variance %v, want 0 and %v", j, mean, square, variance)
		}
	}
	for i, x := range set.Schema.Ranges().FromStandard(d.X) {
		if want := ranged.Train.X[i]; math.Abs(float64(x-want)) > 1e-6 || i%d.Dim > 3 && d.X[i] != want {
			t.Fatalf("value %d is %v, or %v by range, want %v", i, d.X[i], x, want)
		}
	}
	for _, s := range []Source{{ByRange: true}} {
		if got := loadText(t, orders(threeClasses), s); !slices.Equal(got.Train.X, ranged.Train.X) || got.Digest != set.Digest {
			t.Errorf("%+v does not scale the same data by their range", s)
		}
	}
}

// A stored schema gives the examples of training.
func TestStoredSchemas(t *testing.T) {
	for _, s := range []Source{{}, {ByRange: true}, {Regression: true}, {Regression: true, ByRange: true}} {
		set := loadText(t, orders(threeClasses), s)
		text := schemaText(t, set.Schema)
		again := loadText(t, orders(threeClasses), Source{SchemaFile: siteFile(t, text)})
		if !slices.Equal(again.Test.X, set.Test.X) || !slices.Equal(again.Test.Y, set.Test.Y) {
			t.Errorf("%s gives other examples", text)
		}
	}
}

func TestEditedScalesAreChecked(t *testing.T) {
	text := schemaText(t, loadText(t, orders(threeClasses), Source{Regression: true}).Schema)
	for _, c := range [][3]string{
		{`"center"`, `"centre"`, `"amount" lacks "center" or "scale"`},
		{`"scale":`, `"scale":-`, `needs a "scale" above 0`},
		{`"max":3,`, `"max":4,`, `"fee" needs a "scale" above 0`},
		{`"reading":8`, `"reading":9`, "upgrade"},
	} {
		_, err := (&Source{SchemaFile: siteFile(t, strings.ReplaceAll(text, c[0], c[1]))}).givenSchema()
		if !strings.Contains(fmt.Sprint(err), c[2]) {
			t.Errorf("%s: got %v, want %s", c[1], err, c[2])
		}
	}
}

func TestTitleAndUnitsWithUnnamedIndex(t *testing.T) {
	const names = `"","weight","height","kind"` + "\n"
	rows := table(90, "", func(i int) string { return fmt.Sprintf(`"%d",%d.5,%d,"%c"`, i+1, 40+i*7%83, 120+i*11%79, 'a'+i%2) })
	want := loadText(t, names+rows, Source{})
	wantX, _ := examples(t, want.Schema, names+rows)
	for _, head := range []string{
		"Patients\n" + names, "Patients,,,\nWard,3,,\n,,,\n" + names, names + ",kg,cm,\n", names + "0,kg,cm,\n",
		names + "-,kg,cm,-\n", "Patients,,,\n" + names + "unit,[kg],[cm],\n",
	} {
		got := loadText(t, head+rows, Source{})
		if x, _ := examples(t, want.Schema, head+rows); got.Digest != want.Digest || !slices.Equal(x, wantX) {
			t.Errorf("%q is read as %s", head, got.Summary.Line())
		}
	}
	if got := loadText(t, ",body,body,result\nrow,m,h,kind\n"+rows, Source{}); got.Summary.Label != "kind" {
		t.Errorf("below the names of groups: %s", got.Summary.Line())
	}
}
