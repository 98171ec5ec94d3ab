package dataset

import (
	"fmt"
	"math"
	"strings"
	"testing"
)

func TestKindOfLabel(t *testing.T) {
	for _, c := range []struct {
		format string
		values int
		asked  bool
		want   string
	}{
		{"%d.1", 97, false, "regression on y, a number from 0.1 to 96.1"},
		{`"$1,%03d"`, 97, false, "regression on y, a number from 1000 to 1096"},
		{"%d", 100, false, "y counts the rows, so it is probably an identifier"},
		{"%d", 5, false, "y is one of 5 classes"},
		{"%d kg", 5, false, "y is one of 5 classes"},
		{"%d", 25, false, "read as 25 classes: if they are amounts, set data.regression=true"},
		{"%d kg", 5, true, "regression on y, a number from 0 to 4"},
		{"%d", 1, true, "one value only"},
		{"id-%d-x", 97, false, "too many to be classes"},
		{"id-%d-x", 5, true, `y has "id-0-x" in line 2, and a regression predicts numbers`},
	} {
		text := orders(func(i int) string { return fmt.Sprintf(c.format, i%c.values) })
		sum, err := described(t, text, Source{Missing: MissingMean, Regression: c.asked})
		if got := fmt.Sprint(sum.Line(), sum.LabelDoubt, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestContinuousLabelKeepsItsDigits(t *testing.T) {
	label := func(i int) float64 { return 1e9 + float64(i*37%100)/4 }
	set := loadText(t, orders(func(i int) string { return fmt.Sprint(label(i)) })+"1,3,20,1700000000,web,NA\n", Source{})
	var square float64
	var deciles [10]int
	for i, row := range set.Split.Train {
		y := set.Train.Number(i)
		if got := set.Schema.LabelValue(y); math.Abs(got-label(row)) > 1e-4 {
			t.Fatalf("row %d has the label %v, want %v", row, got, label(row))
		}
		square += float64(y * y)
		deciles[set.Train.Strata()[i]]++
	}
	if held := set.HoldOut(0.25, 1); math.Abs(square-80) > 1e-4 || set.Test.N != 20 || held.Test.N != 20 || deciles != [10]int{8, 8, 8, 8, 8, 8, 8, 8, 8, 8} {
		t.Errorf("sum of squares %v, %d test and %d validation rows, deciles %v", square, set.Test.N, held.Test.N, deciles)
	}
}

func TestSiteOfRegressionChecksUnits(t *testing.T) {
	schema, _, err := Source{Name: "csv", Path: siteFile(t, "area,price\n50,100.5\n150,300.5\n"), Regression: true}.Schema()
	if err != nil {
		t.Fatal(err)
	}
	d, notes, err := schema.ReadExamples(siteFile(t, "area;price\n50;100,5\n50;100,5\n"), SiteOptions{})
	if err != nil || len(notes) > 0 || d.Number(0) != -1 || d.X[0] != -1 {
		t.Errorf("got %+v, %q, %v", d, notes, err)
	}
	_, notes, err = schema.ReadExamples(siteFile(t, "area,price\n900,20000\n90,ask\n"), SiteOptions{})
	for _, want := range []string{`"area": the median is 900, far outside the schema's range of 50 to 150`, `"price": the median is 20000`, `"ask", which is not a number`} {
		if !strings.Contains(fmt.Sprint(notes), want) {
			t.Errorf("got %q, %v, want %s", notes, err, want)
		}
	}
}
