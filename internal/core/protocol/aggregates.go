package protocol

import "tributary/internal/core/round"

// AggregatesByChunk reports whether the aggregate of a chunk follows from the contributions to that chunk alone, and
// each chunk stages one step at a time. A primary can then send its backup that aggregate in place of the ranks' values.
func AggregatesByChunk(t *Terms, u *Update) bool {
	agg := u.Agg.Spec()
	everybody := t.Closing.Who == round.Everybody && t.Closing.Fragments == 0 && t.Staleness == 0
	return everybody && t.Dense && agg.Streams() && len(agg.Slots) == 0
}
