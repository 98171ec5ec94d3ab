package export

import (
	"testing"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/job/plan"
)

// TestChunksAhead: the rows of a chunk that is ahead are not those of the checkpoint's step.
func TestChunksAhead(t *testing.T) {
	rec := tableJob(t)
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	for section, refused := range map[string]bool{paramsSection: false, snapshot.Ahead: true} {
		c := &admin.Checkpoint{Record: rec, Plan: p, State: &ledger.State{}, Files: []admin.CheckpointFile{{Sections: []checkpoint.Entry{{Name: section}}}}}
		if err := Check(c, false); (err != nil) != refused {
			t.Errorf("with a section %q: got %v", section, err)
		}
	}
}
