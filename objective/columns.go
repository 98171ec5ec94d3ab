package objective

import (
	"fmt"
	"slices"

	"tributary/optim"
)

// identifiers are the columns that only tell examples apart, which words do as well as numbers.
var identifiers = []string{"auction", "list", "group", "counterpart"}

// Doubt returns a warning if a column of the user's data is probably wrong for this objective, and "" otherwise. words
// is true if the column held text, which was numbered in order of first appearance. The zero Def means cross-entropy.
func (d *Def) Doubt(column string, values []float64, words bool) string {
	read := slices.Concat(d.Columns, d.Optional, []string{"weights"})
	switch {
	case !slices.Contains(read, column):
		return "the objective does not read it: " + optim.Suggest(column, read)
	case words && !slices.Contains(identifiers, column):
		return "has words, which count as 0, 1, 2, … in the order of the rows: want numbers"
	case column == "weights" && slices.ContainsFunc(values, func(x float64) bool { return x < 0 }):
		return fmt.Sprintf("has %v, which rewards errors: want 0 or more", slices.Min(values))
	case column == "group" && slices.ContainsFunc(values, func(x float64) bool { return x < 0 || x > 1 }):
		return d.Name + " is for two groups, and its loss has no minimum for other values: want two words, or 0 and 1"
	case column == "list" || column == "auction":
		sizes, longest := map[float64]int{}, 0
		for _, x := range values {
			sizes[x]++
			longest = max(longest, sizes[x])
		}
		if gb := float64(longest) * float64(longest) * map[string]float64{"list": listBytes, "auction": 250}[column] / 1e9; gb > 2 {
			return fmt.Sprintf("the longest %s has %d rows, for which each worker needs about %.0f GB: split it, or keep only its best candidates", column, longest, gb)
		}
	}
	return ""
}
