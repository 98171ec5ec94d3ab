package dataset

import (
	"fmt"
	"strings"
	"testing"

	"tributary/internal/base/reading"
)

// labelled returns a table of 600 rows with the given label.
func labelled(name string, label func(i int) string) string {
	return table(600, "x,"+name+"\n", func(i int) string { return fmt.Sprintf("%d,%s", i%7, label(i)) })
}

// prices returns labels with the given number of values, of which only the first occurs once.
func prices(format string, values, from, step int) func(int) string {
	return func(i int) string {
		if i > 0 {
			i = 1 + i%(values-1)
		}
		return fmt.Sprintf(format, from+step*i)
	}
}

func TestWholeAmounts(t *testing.T) {
	rent := prices("%d", 101, 800, 5)
	but := func(row int, cell string) func(int) string {
		return func(i int) string {
			if i == row {
				return cell
			}
			return rent(i)
		}
	}
	for name, c := range map[string]struct {
		label               func(int) string
		source              Source
		regression, refused bool
	}{
		"rents":                {label: rent, regression: true},
		"with decimals":        {label: prices("%d.00", 101, 800, 5), regression: true},
		"with a unit":          {label: prices("$%d", 101, 800, 5), regression: true},
		"negative ones":        {label: prices("%d", 101, -250, 5), regression: true},
		"a missing one":        {label: but(9, "None"), regression: true},
		"one gap":              {label: func(i int) string { return fmt.Sprint(min(i, 1) * (2 + i%100)) }, regression: true},
		"100 values":           {label: prices("%d", 100, 800, 5), refused: true},
		"no gap":               {label: prices("%d", 150, 0, 1)},
		"none is single":       {label: but(9, "800"), refused: true},
		"two spellings of one": {label: but(9, "800.0"), refused: true},
		"equal lengths":        {label: prices("%d", 101, 1000, 5), refused: true},
		"a leading zero":       {label: but(9, "07")},
		"a word":               {label: but(9, "ask")},
		"marks":                {label: prices("%d", 77, 24, 1), refused: true},
		"few with a unit":      {label: prices("$%d", 30, 500, 10), refused: true},
		"from 0 with gaps":     {label: prices("%d", 30, 0, 2), refused: true},
		"percentages from 0":   {label: prices("%d%%", 90, 0, 1), refused: true},
		"20 values":            {label: prices("%d", 20, 800, 5)},
		"numbered from 1":      {label: prices("%d", 26, 1, 1)},
		"a few are absent":     {label: func(i int) string { return fmt.Sprint(i%38 + i%38/15) }},
		"marks of 0.10.0":      {label: prices("%d", 77, 24, 1), source: Source{Rules: reading.Stored(7)}},
		"balanced marks":       {label: prices("%d", 77, 24, 1), source: Source{Trial: Trial{Balance: true}}},
		"declared words":       {label: rent, source: Source{Words: []string{"y"}}},
		"needs classes":        {label: rent, source: Source{Trial: Trial{Balance: true}}},
		"reading 6":            {label: rent, source: Source{Rules: reading.Stored(6)}},
	} {
		c.source.Missing = MissingMean
		sum, err := described(t, labelled("y", c.label), c.source)
		if c.refused {
			wantRefusal(t, err, "data.regression=true predicts a number, and data.words=y a class")
		} else if err != nil || (sum.Regression != nil) != c.regression || strings.Contains(sum.Line(), "data.words=y gives classes") != c.regression {
			t.Errorf("%s: got %s, %v", name, sum.Line(), err)
		}
	}
}

func TestNamesOfCodes(t *testing.T) {
	for want, names := range map[bool][]string{
		true:  {"id", "product_id", "productID", "ProductIDs", "IDNumber", "ZIP", "ZipCode", "postcode", "class 2", "Label", "sub-categories", "userid"},
		false: {"", "price", "paid", "highest bid", "VALID_DAYS", "classroom_size", "width", "zipped_bytes", "número"},
	} {
		for _, name := range names {
			sum, err := described(t, labelled(name, prices("%d", 101, 800, 5)), Source{Label: "2"})
			if err != nil || (sum.Regression == nil) != want {
				t.Errorf("%q: got %s, %v", name, sum.Line(), err)
			}
		}
	}
}

func TestOnlyTheEndOfANameSettlesALabel(t *testing.T) {
	for name, isCode := range map[string]bool{"product_id": true, "ClassIndex": true, "code postal": true, "class_size": false, "label count": false, "number": false} {
		_, err := described(t, labelled(name, prices("%d", 50, 10, 1)), Source{})
		if !isCode {
			wantRefusal(t, err, "may be amounts or classes")
		} else if err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
}
