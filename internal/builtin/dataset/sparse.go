package dataset

import (
	"fmt"
	"slices"
)

// tooSparse reports whether examples, which keep their zeros and missing cells, would take far more memory than a text
// of the given size.
func tooSparse(rows, features int, bytes int64) bool {
	return int64(rows)*int64(features) > max(1<<16, 64*bytes)
}

// checkDensity refuses JSON in which each row has very few of the keys.
func (s *Source) checkDensity(data *dataFile, rows, features int) error {
	if data.format != formatJSON || s.Rules.AnySparseJSON || !tooSparse(rows, features, data.size) {
		return nil
	}
	return byTodaysRules{fmt.Errorf("%d rows of %d features are too sparse, because a row takes memory for the keys that it lacks too: "+
		"leave out the rare keys with data.ignore", rows, features)}
}

// unignored counts the names that data.ignore does not match. The survey reports a bad pattern.
func (s *Source) unignored(names []string) int {
	used := slices.Clone(names)
	for _, pattern := range s.Ignore {
		found, _ := matchColumns(used, pattern)
		kept := used[:0]
		for i, name := range used {
			if found == nil || !found[i] {
				kept = append(kept, name)
			}
		}
		used = kept
	}
	return len(used)
}
