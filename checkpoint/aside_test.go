package checkpoint

import (
	"errors"
	"os"
	"testing"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
)

// A checkpoint that the job returns to leaves left-behind, unless the file there is another job's.
func TestKeptCheckpointLeavesLeftBehind(t *testing.T) {
	id, sections := ledger.CheckpointID{Timeline: 1, Step: 20}, []snapshot.Section{{Name: "rank/0", Raw: []byte("state")}}
	own := func(int) bool { return true }
	for _, wrote := range []string{`{"seed":1}`, `{"seed":2}`} {
		d := Dir{Path: t.TempDir(), Job: []byte(`{"seed":1}`)}
		writer := Dir{Path: d.Path, Job: []byte(wrote)}
		err := errors.Join(writer.Mark(0), writer.Save(0, id, sections), writer.Drop(0, &ledger.Kept{Timeline: 2, Left: []ledger.CheckpointID{id}}), d.Mark(0),
			d.DropCopies(&ledger.Kept{Timeline: 3, Cuts: []ledger.CheckpointID{id}}, own))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(d.left(d.file(0, id))); err == nil {
			t.Errorf("the file of job %s is still offered in left-behind", wrote)
		}
		if _, err := os.Stat(d.file(0, id)); (err == nil) != (wrote == string(d.Job)) {
			t.Errorf("the file of job %s in the folder of job %s: %v", wrote, d.Job, err)
		}
	}
}
