package watch

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"tributary/measure"
)

// PartialSum describes the sum of a list that some of the counted answers lack.
type PartialSum struct {
	Method  string `json:"method"` // "fit" or "evaluate"
	Name    string `json:"name"`
	Sites   int    `json:"sites"`   // the number of clients in the sum
	Counted int    `json:"counted"` // the number of clients whose answers count
}

// noteSums records which lists in the answers to a method have no sum, or one that lacks some of the counted answers.
func (r *Round) noteSums(method string, sums map[string][]float64, answers []measure.Answer, counted int) {
	r.Unsummed = append(r.Unsummed, measure.UnequalTables(answers)...)
	slices.Sort(r.Unsummed)
	r.Unsummed = slices.Compact(r.Unsummed)
	sites := measure.CountLists(answers)
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		if sites[name] < counted {
			r.PartialSums = append(r.PartialSums, PartialSum{method, name, sites[name], counted})
		}
	}
}

// SumWarnings yields a subject and a warning for each list whose sum is missing or partial. A problem has the same
// subject in every round, so that a log need not repeat it.
func (r *Round) SumWarnings() iter.Seq2[string, string] {
	return func(yield func(subject, text string) bool) {
		for _, name := range r.Unsummed {
			if !yield("sum of "+name, UnsummedWarning(name)) {
				return
			}
		}
		for _, p := range r.PartialSums {
			text := fmt.Sprintf("round %d: the sum of the list %q from %s has only %d of %d sites: the others returned no "+
				"such list, or their logs say why it was left out; %s marks each such round",
				r.Round, p.Name, p.Method, p.Sites, p.Counted, RoundsFile)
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
