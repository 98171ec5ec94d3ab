package measure

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
)

func TestAverageWeighsByExamples(t *testing.T) {
	mean, n := Average([]Answer{
		{Examples: 1, Loss: 4, Metrics: map[string]float64{"accuracy": 1, "auc": 0.25}},
		{Examples: 3, Loss: 8, Metrics: map[string]float64{"accuracy": 0, "f1": math.NaN()}},
		{Examples: 0, Loss: 100, Metrics: map[string]float64{"accuracy": 100}},
		{Examples: 5, Loss: math.Inf(1), Metrics: nil},
	})
	if n != 2 || mean.Examples != 4 || mean.Loss != 7 || !maps.Equal(mean.Metrics, map[string]float64{"accuracy": 0.25, "auc": 0.25}) {
		t.Errorf("got %+v of %d answers", mean, n)
	}
	if mean, _ := Average([]Answer{{Examples: 1e6, Loss: math.MaxFloat64}, {Examples: 2e6, Loss: math.MaxFloat64}}); mean.Loss != math.MaxFloat64 {
		t.Errorf("the mean of the largest losses is %v", mean.Loss)
	}
}

func TestOneAnswerCannotDisplaceCommonMetrics(t *testing.T) {
	many := map[string]float64{}
	for i := range 20 {
		many[fmt.Sprint("a", i)] = 1
	}
	common := map[string]float64{"z": 2}
	mean, _ := Average([]Answer{{Examples: 1, Metrics: many}, {Examples: 1, Metrics: common}, {Examples: 1, Metrics: common}})
	if len(mean.Metrics) != MaxMetrics || mean.Metrics["z"] != 2 || len(many) != 20 {
		t.Errorf("got %v", mean.Metrics)
	}
}

func TestLongestMetricsSurviveEncoding(t *testing.T) {
	metrics := map[string]float64{}
	for i := range MaxMetrics {
		metrics[strings.Repeat(`"<`, MaxMetricName/2-1)+fmt.Sprintf("%02d", i)] = -math.MaxFloat64
	}
	if got := DecodeMetrics(EncodeMetrics(metrics)); !maps.Equal(got, metrics) {
		t.Errorf("got %v", got)
	}
}

func FuzzDecodeMetrics(f *testing.F) {
	for _, text := range []string{`{"accuracy":0.5}`, `{"\u001b":1,"":2}`, `{"a":1e999}`, `null`, ``} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a := Answer{Metrics: DecodeMetrics(text)}
		if dropped := a.Trim(); dropped != nil || !maps.Equal(DecodeMetrics(EncodeMetrics(a.Metrics)), a.Metrics) {
			t.Errorf("%q gives %v, of which %q are invalid", text, a.Metrics, dropped)
		}
	})
}
