package ledger

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A job retains its fallback, and otherwise the same checkpoints as without fallbacks.
func TestFallbackDisplacesNone(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for keep := range 4 {
		with, without := State{Keep: keep, Timeline: 1}, State{Keep: keep}
		for step := uint64(1); step < 100; step++ {
			d := Decision{N: with.N + 1, Kind: Checkpoint, Timeline: 1, Step: step, Extra: random.IntN(2) > 0}
			without.recordCheckpoint(&d)
			want := slices.Clone(without.Cuts)
			if i := random.IntN(len(with.Cuts) + 1); i < len(with.Cuts) {
				d.Fallback = new(with.Cuts[i])
				want = append(want, *d.Fallback)
			}
			slices.SortFunc(want, CheckpointID.Compare)
			stored, err := DecodeRecord((&Record{State: with, Last: &d}).Encode())
			if err != nil {
				t.Fatal(err)
			}
			stored.Keep = keep
			with = *stored.Sum()
			id, has := with.FallbackOfNewest()
			if want = slices.Compact(want); !slices.Equal(with.Cuts, want) || has != (d.Fallback != nil) || has && id != *d.Fallback {
				t.Fatalf("keep %d, after %+v: got %v with %+v, want %v", keep, d, with.Cuts, with.Fallback, want)
			}
		}
	}
}
