package measure

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
)

// shapePrefix precedes a table's name in the key of its row shape. No metric's name can have it.
const shapePrefix = "\t"

// encodedList returns the entries that [Answer.Text] writes for one list.
func (a *Answer) encodedList(name string) map[string]any {
	entries := map[string]any{name: a.Lists[name]}
	if shape := a.RowShapes[name]; len(shape) > 0 {
		entries[shapePrefix+name] = shape
	}
	return entries
}

// trimLists keeps the valid lists that fit into [MaxListBytes], in the order of their names, and returns the names of the others.
func (a *Answer) trimLists() (dropped []string) {
	kept, room := map[string][]float64{}, MaxListBytes
	for _, name := range slices.Sorted(maps.Keys(a.Lists)) {
		text, err := json.Marshal(a.encodedList(name)) // It fails on a number that is not finite.
		if _, taken := a.Metrics[name]; err == nil && ValidName(name) && !taken && len(text) <= room && len(kept) < MaxMetrics {
			kept[name], room = a.Lists[name], room-len(text)
		} else {
			dropped = append(dropped, name)
		}
	}
	if len(dropped) > 0 {
		a.Lists = kept
	}
	return dropped
}

// addLists adds lists to sums element by element, and returns sums, which keeps up to [MaxMetrics] names. A shorter list
// counts as if it ended with zeros, and a sum that overflows stays at the largest number.
func addLists(sums, lists map[string][]float64) map[string][]float64 {
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		sum, known := sums[name]
		if sums == nil {
			sums = map[string][]float64{}
		} else if !known && len(sums) == MaxMetrics {
			continue
		}
		sum = append(sum, make([]float64, max(0, len(lists[name])-len(sum)))...)
		for i, x := range lists[name] {
			sum[i] = min(max(sum[i]+x, -math.MaxFloat64), math.MaxFloat64)
		}
		sums[name] = sum
	}
	return sums
}

// UnequalTables returns the sorted names of the lists whose rows differ in shape between the answers, so that their sum
// would add unrelated cells.
func UnequalTables(answers []Answer) []string {
	answers = slices.DeleteFunc(slices.Clone(answers), func(a Answer) bool { return a.Check() != nil })
	tables := map[string]Answer{}
	for _, a := range answers {
		for name, list := range a.Lists {
			if len(list) > 0 && len(a.RowShapes[name]) > 0 {
				tables[name] = a
			}
		}
	}
	unequal := map[string]bool{}
	for _, a := range answers {
		for name, list := range a.Lists {
			table, ok := tables[name]
			if ok && len(list) > 0 && !slices.Equal(a.RowShapes[name], table.RowShapes[name]) {
				unequal[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(unequal))
}

// CountLists returns, for each name of a list, how many of the answers [Average] adds to its sum.
func CountLists(answers []Answer) map[string]int {
	counts := map[string]int{}
	for _, a := range answers {
		if a.Check() != nil {
			continue
		}
		a.Trim()
		for name := range a.Lists {
			counts[name]++
		}
	}
	return counts
}
