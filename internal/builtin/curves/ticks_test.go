package curves

import (
	"math"
	"strings"
	"testing"
)

func TestRound(t *testing.T) {
	for _, c := range []struct {
		lo, hi, least float64
		want          string
	}{
		{1, 600, 1, "100 200 300 400 500 600"},
		{1, 300, 1, "50 100 150 200 250 300"},
		{1, 1500, 1, "200 400 600 800 1000 1200 1400"},
		{1, 3, 1, "1 2 3"},
		{0, 2, 1, "0 1 2"},
		{0.0712, 2.31, 0, "0.5 1 1.5 2"},
		{0.1, 0.975, 0, "0.2 0.4 0.6 0.8"},
		{1, 2e6, 1, "500000 1e+06 1.5e+06 2e+06"},
		{5, 5, 1, "5"},
		{4, math.Nextafter(4, 5), 0, "4"}, // flat but for rounding
	} {
		var got []string
		for _, x := range round(c.lo, c.hi, c.least) {
			got = append(got, x.Label)
		}
		if s := strings.Join(got, " "); s != c.want {
			t.Errorf("%v to %v: got %s, want %s", c.lo, c.hi, s, c.want)
		}
	}
}
