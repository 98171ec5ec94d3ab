package ledger

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// With extra checkpoints a job retains the same regular ones as without them, also if it rolls back or reads its record.
func TestExtraCheckpointsDisplaceNone(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for keep := range 4 {
		with, without := State{Keep: keep, Timeline: 1}, State{Keep: keep}
		for step := uint64(1); step < 100; step++ {
			d := Decision{N: with.N + 1, Kind: Checkpoint, Timeline: with.Timeline, Step: step, Extra: random.IntN(3) > 0}
			stored, err := DecodeRecord((&Record{State: with, Last: &d}).Encode())
			if err != nil {
				t.Fatal(err)
			}
			stored.Keep = keep
			with = *stored.Sum()
			want := append(slices.Clone(without.Cuts), CheckpointID{d.Timeline, step})
			if !d.Extra {
				without.recordCheckpoint(&d)
				want = without.Cuts
			}
			if random.IntN(5) == 0 {
				with.Apply(&Decision{N: with.N + 1, Kind: Begin, Timeline: d.Timeline + 1, CutTimeline: d.Timeline, Step: step})
			}
			if !slices.Equal(with.Cuts, want) || with.NewestIsExtra() != d.Extra {
				t.Fatalf("keep %d, after %+v: got %v, want %v", keep, d, with.Cuts, want)
			}
		}
	}
}

func TestStopKeepsItsExtraCheckpoint(t *testing.T) {
	for stop, extra := range map[uint64]bool{5: false, 6: true} {
		s := State{Keep: 2, Timeline: 1}
		s.Apply(&Decision{N: 1, Kind: Checkpoint, Timeline: 1, Step: 5, Extra: true})
		s.Apply(&Decision{N: 2, Kind: Stop, Timeline: 1, Step: stop})
		if s.NewestIsExtra() != extra {
			t.Errorf("after a stop at step %d: %+v", stop, s.Extra)
		}
	}
}
