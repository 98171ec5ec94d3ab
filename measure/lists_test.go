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
