package ledger

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The reference keeps the parent of every checkpoint that was ever recorded.
func TestAbandonedMatchesTheTreeOfCheckpoints(t *testing.T) {
	for seed := range uint64(200) {
		draw := rand.New(rand.NewPCG(seed, 0))
		s, parents := State{Keep: 2}, map[CheckpointID]CheckpointID{}
		apply := func(d Decision) {
			if d.N = s.N + 1; !s.Apply(&d) {
				t.Fatalf("seed %d: %+v is refused", seed, d)
			}
		}
		apply(Decision{Kind: Begin, Timeline: 1})
		for range 30 {
			from := s.Newest()
			switch draw.IntN(5) {
			case 0:
				choices := slices.Concat(s.Cuts, s.Left, []CheckpointID{{}})
				from = choices[draw.IntN(len(choices))]
				fallthrough
			case 1:
				apply(Decision{Kind: Begin, Timeline: s.Timeline + 1, CutTimeline: from.Timeline, Step: from.Step})
			default:
				apply(Decision{Kind: Checkpoint, Timeline: s.Timeline, Step: from.Step + 10})
				parents[s.Newest()] = from
			}
			ancestors := map[CheckpointID]bool{}
			for id := s.Newest(); id.Step > 0; id = parents[id] {
				ancestors[id] = true
			}
			stored, err := DecodeRecord((&Record{State: s}).Encode())
			if err != nil {
				t.Fatal(err)
			}
			stored.Left = nil // A backup has only the forks.
			for id := range parents {
				if stored.Abandoned(id) == ancestors[id] {
					t.Fatalf("seed %d: %v is an ancestor: %v, with the forks %v", seed, id, ancestors[id], s.Forks)
				}
			}
			if s.Abandoned(CheckpointID{s.Timeline + 1, 5}) {
				t.Fatalf("seed %d: a later checkpoint counts as abandoned", seed)
			}
		}
	}
}
