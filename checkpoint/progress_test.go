package checkpoint

import (
	"os"
	"slices"
	"testing"

	"tributary/internal/core/ledger"
)

// Syncing and verifying a large file report their progress, from 0 to all that the seal covers.
func TestProgressOfLargeFile(t *testing.T) {
	var synced, verified []int64
	d := Dir{Path: t.TempDir(),
		Syncing:   func(done, _ int64) { synced = append(synced, done) },
		Verifying: func(done, _ int64) { verified = append(verified, done) }}
	id := ledger.CheckpointID{Timeline: 1, Step: 2}
	if err := d.Mark(0); err != nil {
		t.Fatal(err)
	}
	if err := d.Save(0, id, many(progressBytes/10, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Load(0, id); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(d.file(0, id))
	if err != nil {
		t.Fatal(err)
	}
	if want := []int64{0, progressBytes, info.Size() - 4}; !slices.Equal(synced, want) || !slices.Equal(verified, want) {
		t.Errorf("synced %v and verified %v, want %v", synced, verified, want)
	}
}
