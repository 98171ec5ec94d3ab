package measure

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestListsTravelAndAreSummed(t *testing.T) {
	const long = -1.2345678901234567e-100
	a := Answer{Examples: 1, Metrics: map[string]float64{}, Lists: map[string][]float64{"a": slices.Repeat([]float64{long}, 80), "b": {math.NaN()}, "c": make([]float64, 200)}}
	for i := range MaxMetrics {
		a.Metrics[fmt.Sprintf("%02d", i)+strings.Repeat(`"`, MaxMetricName-2)] = long
	}
	got := DecodeAnswer(1, 0, a.Text())
	if dropped := a.Trim(); !slices.Equal(dropped, []string{"b", "c"}) || !reflect.DeepEqual(got, a) {
		t.Errorf("dropped %v, and decoded %v", dropped, got)
	}
	if counts := (Answer{Lists: map[string][]float64{"confusion": slices.Repeat([]float64{9999}, 400)}}); counts.Trim() != nil {
		t.Error("400 counts do not fit")
	}
	mean, _ := Average([]Answer{{Examples: 1, Lists: map[string][]float64{"h": {1}}}, {Examples: 5, Lists: map[string][]float64{"h": {2, 3}}}})
	if !slices.Equal(mean.Lists["h"], []float64{3, 3}) {
		t.Errorf("the sum is %v", mean.Lists)
	}
}

func TestTablesAreSummedOnlyWithEqualRows(t *testing.T) {
	sent := func(size int, row ...int) Answer {
		lists := map[string][]float64{"table": slices.Repeat([]float64{1}, size), "other": {1}}
		return DecodeAnswer(1, 0, Answer{Lists: lists, RowShapes: map[string][]int{"table": row}}.Text())
	}
	for name, c := range map[string]struct {
		a, b Answer
		want []float64
	}{
		"equal tables":           {sent(4, 2), sent(4, 2), []float64{2, 2, 2, 2}},
		"fewer rows":             {sent(2, 2), sent(4, 2), []float64{2, 2, 1, 1}},
		"an empty list":          {sent(0), sent(2, 2), []float64{1, 1}},
		"a flat list":            {sent(4), sent(4, 2), nil},
		"shorter rows":           {sent(4, 2), sent(9, 3), nil},
		"transposed rows":        {sent(6, 2, 3), sent(6, 3, 2), nil},
		"a list of another size": {sent(4), sent(9, 3), nil},
	} {
		for _, answers := range [][]Answer{{c.a, c.b}, {c.b, c.a}} {
			mean, _ := Average(answers)
			named := slices.Equal(UnequalTables(answers), []string{"table"})
			if !slices.Equal(mean.Lists["table"], c.want) || named != (c.want == nil) || mean.Lists["other"][0] != 2 {
				t.Errorf("%s: got %v, named as unequal: %v; want %v", name, mean.Lists, named, c.want)
			}
		}
	}
}
