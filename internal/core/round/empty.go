package round

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// MaxEmpty is the number of rounds in a row without any update at which a federated job halts.
const MaxEmpty = 3

// NoUpdates returns the reason for halting a job in the given round, which is the last of empty ones in a row that had
// no update. reasons counts what became of the clients of that round, and may be nil.
func NoUpdates(round uint64, empty int, reasons map[string]int) string {
	text := fmt.Sprintf("round %d had no update", round)
	if empty > 1 {
		text = fmt.Sprintf("%d rounds in a row had no update, up to round %d", empty, round)
	}
	if len(reasons) > 0 {
		text += " (its clients: " + listReasons(reasons) + ")"
	}
	return text + ": read the clients' logs; for updates that are not finite or too large, lower the local rate or raise federated.max_delta"
}

// listReasons lists the most frequent reasons with their counts.
func listReasons(reasons map[string]int) string {
	names := slices.Sorted(maps.Keys(reasons))
	slices.SortStableFunc(names, func(a, b string) int { return reasons[b] - reasons[a] })
	var parts []string
	for _, reason := range names[:min(len(names), 4)] {
		parts = append(parts, fmt.Sprintf("%s: %d", reason, reasons[reason]))
	}
	return strings.Join(parts, ", ")
}
