package watch

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"tributary/measure"
)

// PartialSum describes the sum of a list, or the mean of a number, that some of the counted answers lack.
type PartialSum struct {
	Method  string `json:"method"` // "fit" or "evaluate"
	Name    string `json:"name"`
	Sites   int    `json:"sites"`   // the number of clients in the sum
	Counted int    `json:"counted"` // the number of clients whose answers count
}

// noteSums records which lists in the answers to a method have no sum, and which metrics of their mean lack some of the
// counted answers.
func (r *Round) noteSums(method string, mean measure.Answer, answers []measure.Answer, counted int) {
	r.Unsummed = append(r.Unsummed, measure.UnequalTables(answers)...)
	slices.Sort(r.Unsummed)
	r.Unsummed = slices.Compact(r.Unsummed)
	sites := measure.CountLists(answers)
	maps.DeleteFunc(sites, func(name string, _ int) bool { _, ok := mean.Lists[name]; return !ok })
	for _, a := range answers {
		a.Trim()
		for name := range a.Metrics {
			if _, ok := mean.Metrics[name]; ok && a.Check() == nil {
				sites[name]++
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sites)) {
		if sites[name] < counted {
			r.PartialSums = append(r.PartialSums, PartialSum{method, name, sites[name], counted})
		}
	}
}

// SumWarnings yields a subject and a warning for each metric whose sum is missing or partial. A problem has the same
// subject in every round, so that a log need not repeat it.
func (r *Round) SumWarnings() iter.Seq2[string, string] {
	return func(yield func(subject, text string) bool) {
		for _, name := range r.Unsummed {
			if !yield("sum of "+name, UnsummedWarning(name)) {
				return
			}
		}
		for _, p := range r.PartialSums {
			what := "the sum of the list"
			if _, ok := map[string]map[string]float64{"fit": r.FitMetrics, "evaluate": r.ClientMetrics}[p.Method][p.Name]; ok {
				what = "the mean of"
			}
			text := fmt.Sprintf("round %d: %s %q from %s has only %d of %d sites: the others returned no "+
				"such metric, or their logs say why it was left out; %s marks each such round",
				r.Round, what, p.Name, p.Method, p.Sites, p.Counted, RoundsFile)
			if !yield(fmt.Sprint(p), text) {
				return
			}
		}
	}
}

// UnsummedWarning says why a metric of [Round.Unsummed] has no sum, and what to do about it.
func UnsummedWarning(metric string) string {
	return fmt.Sprintf("the metric %q is not summed, because its rows differ in length between clients: "+
		"give it one shape at every client, such as a column for each class", metric)
}
