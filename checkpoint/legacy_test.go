package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"tributary/ledger"
)

// first makes a folder as the first released version left it, with two cuts of shard 2.
func first(t *testing.T) (d Dir, old, last ledger.CheckpointID) {
	t.Helper()
	d = Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}
	old, last = ledger.CheckpointID{Timeline: 1, Step: 10}, ledger.CheckpointID{Timeline: 1, Step: 20}
	if err := makeDir(d.Path); err != nil {
		t.Fatal(err)
	}
	for _, id := range []ledger.CheckpointID{old, last} {
		if err := os.WriteFile(legacyFile(d.Path, 2, id), Encode(sample()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return d, old, last
}

// A shard resumes from cuts of the first version, and lists, drops and leaves them behind as
// its own.
func TestFirstVersion(t *testing.T) {
	d, old, last := first(t)
	if got, err := d.Load(2, last); err != nil || !reflect.DeepEqual(got, sample()) {
		t.Fatalf("Load = %v, %v", got, err)
	}
	files, err := Find(d.Path)
	if err != nil || len(files) != 2 || files[1].Cut != last || files[1].Shard != 2 || files[1].Verify() != nil {
		t.Errorf("found %+v, %v", files, err)
	}
	if _, err := d.Load(1, last); err == nil {
		t.Error("another shard was served from there, too")
	}
	next := ledger.CheckpointID{Timeline: 2, Step: 30}
	if err := d.Save(2, next, sample()); err != nil {
		t.Fatal(err)
	}
	led := ledger.State{Timeline: 2, Keep: 2, Cuts: []ledger.CheckpointID{last, next}}
	kept := led.Kept()
	if err := d.Drop(2, &kept); err != nil {
		t.Fatal(err)
	}
	if got, want := names(t, d.Path), []string{"cut-1-20.shard-2.snap", "gen-2-30.shard-2.db", "shard-2.job"}; !slices.Equal(got, want) {
		t.Errorf("after the cut at %v was dropped there are %q, want %q", old, got, want)
	}
	if err := os.Truncate(legacyFile(d.Path, 2, last), 50); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Load(2, last); !errors.Is(err, ErrCorrupt) {
		t.Errorf("damaged: %v", err)
	}
}

// A new job of the name does not go on from them.
func TestFirstVersionOfAnotherJob(t *testing.T) {
	d, _, last := first(t)
	if err := d.Mark(2); err != nil {
		t.Fatal(err)
	}
	if got, err := d.Load(2, last); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("loaded %v, %v", got, err)
	}
	if got := names(t, filepath.Join(d.Path, leftBehind)); len(got) != 2 {
		t.Errorf("left behind are %q", got)
	}
}
