package restore

import (
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// A checkpoint of the last step does not finish a job if ranks are behind, even if only its files say so.
func TestUnevenCheckpoint(t *testing.T) {
	id := ledger.CheckpointID{Timeline: 1, Step: 50}
	want := ledger.Uneven{Cut: id, Behind: 1, Split: true}
	files := []ledger.Part{{Cut: id}, {Cut: id, Shard: 1}}
	for name, h := range map[string]Holding{
		"journal": {Decided: ledger.State{N: 5, Timeline: 1, Cuts: []ledger.CheckpointID{id}, Uneven: []ledger.Uneven{want}}},
		"files":   {Uneven: []UnevenFile{{files[1], ledger.RankStepsOf(50, []float64{99, 50, 49})}}},
	} {
		h.Node, h.Files = "a", files
		r, err := Record(&protocol.Terms{Steps: 50, Shards: 2, Ranks: 2, Phases: 1}, []Holding{h}, 100)
		if err != nil || r.Finished || r.Unevenness(id) != want {
			t.Errorf("from the %s: %+v, %v", name, r, err)
		}
	}
}
