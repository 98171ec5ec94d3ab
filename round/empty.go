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
	var parts []string
	for _, reason := range slices.SortedStableFunc(slices.Values(slices.Sorted(maps.Keys(reasons))), func(a, b string) int { return reasons[b] - reasons[a] }) {
		parts = append(parts, fmt.Sprintf("%s: %d", reason, reasons[reason]))
	}
	if len(parts) > 0 {
		text += " (its clients: " + strings.Join(parts[:min(len(parts), 4)], ", ") + ")"
	}
	return text + ": read the clients' logs; for updates that are not finite or too large, lower the local rate or raise federated.max_delta"
}
