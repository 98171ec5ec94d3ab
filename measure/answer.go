package measure

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Answer is what a federated client reports about one round of training, or about one evaluation.
type Answer struct {
	Examples float64              `json:"examples"` // Examples is the answer's weight. Zero means that the client has no result.
	Loss     float64              `json:"loss"`
	Metrics  map[string]float64   `json:"metrics,omitempty"`
	Lists    map[string][]float64 `json:"lists,omitempty"` // Lists are metrics such as histograms, which are summed instead of averaged.
	// RowShapes has the shape of one row for each list that is a flattened table, such as [3] for a matrix of 2 × 3.
	RowShapes map[string][]int `json:"-"`
}

// MaxMetrics limits the metrics of one answer, and MaxMetricName the bytes of a metric's name.
const (
	MaxMetrics    = 16
	MaxMetricName = 40
)

// MaxListBytes limits the JSON of all lists of one answer. That is room for 80 arbitrary numbers, or 400 counts below 10,000.
const MaxListBytes = 2200

// maxMetricsText is the size limit of encoded metrics, which travel in a message's header.
const maxMetricsText = 4096

func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// Check returns an error if the answer has no examples or its loss is not finite.
func (a *Answer) Check() error {
	switch {
	case !(a.Examples > 0) || !finite(a.Examples):
		return fmt.Errorf("the number of examples is %v, want more than 0", a.Examples)
	case !finite(a.Loss):
		return fmt.Errorf("the loss is %v", a.Loss)
	}
	return nil
}

// Trim keeps the first [MaxMetrics] valid metrics in the order of their names, and returns the names of the others. A
// valid metric has a finite value and a printable name of up to [MaxMetricName] bytes. The original map is not changed.
func (a *Answer) Trim() (dropped []string) {
	kept := map[string]float64{}
	for _, name := range slices.Sorted(maps.Keys(a.Metrics)) {
		if x := a.Metrics[name]; ValidName(name) && finite(x) && len(kept) < MaxMetrics {
			kept[name] = x
		} else {
			dropped = append(dropped, name)
		}
	}
	if len(dropped) > 0 {
		a.Metrics = kept
	}
	return append(dropped, a.trimLists()...)
}

// ValidName reports whether name is printable, and short enough for a metric or for the reason of a client's failure.
func ValidName(name string) bool {
	return name != "" && len(name) <= MaxMetricName && utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
}

// Limits describes what [Answer.Trim] keeps, for a warning.
func Limits() string {
	return fmt.Sprintf("an answer has up to %d finite numbers and %d bytes of lists as metrics, with printable names of up to %d bytes",
		MaxMetrics, MaxListBytes, MaxMetricName)
}

// EncodeMetrics returns the metrics that [Answer.Trim] keeps as a JSON object, or "" if there are none.
func EncodeMetrics(metrics map[string]float64) string { return Answer{Metrics: metrics}.Text() }

// Text is like [EncodeMetrics] for the answer's metrics and lists.
func (a Answer) Text() string {
	if a.Trim(); len(a.Metrics)+len(a.Lists) == 0 {
		return ""
	}
	all := map[string]any{}
	for name, x := range a.Metrics {
		all[name] = x
	}
	for name := range a.Lists {
		maps.Copy(all, a.encodedList(name))
	}
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false) // Escapes could exceed the size limit.
	if err := enc.Encode(all); err != nil {
		panic(err) // The values are finite.
	}
	return strings.TrimSpace(b.String())
}

// DecodeMetrics parses the text that [EncodeMetrics] wrote. It skips invalid metrics, and returns nil for invalid text.
func DecodeMetrics(text string) map[string]float64 { return DecodeAnswer(0, 0, text).Metrics }

// DecodeAnswer returns the answer whose metrics and lists [Answer.Text] wrote. Invalid text gives none.
func DecodeAnswer(examples, loss float64, text string) Answer {
	var all map[string]json.RawMessage
	if len(text) > maxMetricsText || json.Unmarshal([]byte(text), &all) != nil || all == nil {
		return Answer{Examples: examples, Loss: loss}
	}
	a := Answer{Examples: examples, Loss: loss, Metrics: map[string]float64{}, Lists: map[string][]float64{}}
	for name, value := range all {
		var x float64
		var list []float64
		var shape []int
		if table, ok := strings.CutPrefix(name, shapePrefix); ok && json.Unmarshal(value, &shape) == nil {
			if a.RowShapes == nil {
				a.RowShapes = map[string][]int{}
			}
			a.RowShapes[table] = shape
		} else if json.Unmarshal(value, &x) == nil {
			a.Metrics[name] = x
		} else if json.Unmarshal(value, &list) == nil {
			a.Lists[name] = list
		} else {
			return Answer{Examples: examples, Loss: loss}
		}
	}
	a.Trim()
	return a
}

// Average returns the total examples of the answers, and the means of their losses and metrics weighted by examples. It
// also returns how many answers pass [Answer.Check]; the others are skipped. Each metric is averaged over the answers
// that have it, and each list is summed over those that [CountLists] counts, unless [UnequalTables] names it. Of more
// than [MaxMetrics] names, those that most answers have are kept.
func Average(answers []Answer) (mean Answer, counted int) {
	type running struct {
		weight, mean float64
		answers      int
	}
	add := func(r running, weight, x float64) running { // Unlike a sum, a running mean cannot overflow.
		share := weight / (r.weight + weight)
		next := float64(r.mean*(1-share)) + float64(x*share)
		return running{r.weight + weight, min(max(next, min(r.mean, x)), max(r.mean, x)), r.answers + 1}
	}
	var loss running
	var sums map[string][]float64
	metrics := map[string]running{}
	for _, a := range answers {
		if a.Check() != nil {
			continue
		}
		a.Trim()
		loss, sums = add(loss, a.Examples, a.Loss), addLists(sums, a.Lists)
		for name, x := range a.Metrics {
			metrics[name] = add(metrics[name], a.Examples, x)
		}
	}
	for _, name := range UnequalTables(answers) {
		delete(sums, name)
	}
	mean = Answer{Examples: loss.weight, Loss: loss.mean, Lists: sums}
	names := slices.SortedFunc(maps.Keys(metrics), func(a, b string) int { return cmp.Or(metrics[b].answers-metrics[a].answers, cmp.Compare(a, b)) })
	for _, name := range names[:min(len(names), MaxMetrics)] {
		if mean.Metrics == nil {
			mean.Metrics = map[string]float64{}
		}
		mean.Metrics[name] = metrics[name].mean
	}
	mean.Metrics = pooled(mean.Metrics)
	return mean, loss.answers
}
