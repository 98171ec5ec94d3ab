package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"tributary/internal/core/ledger"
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

// Commands read the files in place. A server rewrites them, and can then load and copy them.
func TestMigrate(t *testing.T) {
	d, old, last := first(t)
	files, err := Find(d.Path)
	if err != nil || len(files) != 2 || files[1].Cut != last || files[1].Shard != 2 {
		t.Fatalf("found %+v, %v", files, err)
	}
	if got, err := files[1].Sections(); err != nil || !reflect.DeepEqual(got, sample()) {
		t.Errorf("in place: %v, %v", got, err)
	}
	if err := errors.Join(d.putAside(files[0].Path), d.Migrate(true), d.Migrate(true)); err != nil {
		t.Fatal(err)
	}
	for _, id := range []ledger.CheckpointID{old, last} {
		if got, err := d.Load(2, id); err != nil || !reflect.DeepEqual(got, sample()) {
			t.Errorf("Load(%v) = %v, %v", id, got, err)
		}
	}
	got := append(names(t, d.Path), names(t, filepath.Join(d.Path, leftBehind))...)
	if want := []string{"gen-1-20.shard-2.db", leftBehind, "shard-2.job", "gen-1-10.shard-2.db"}; !slices.Equal(got, want) {
		t.Errorf("there are %q, want %q", got, want)
	}
	if _, err := (Dir{Path: d.Path, Job: []byte(`{"other":1}`)}).Load(2, last); err == nil {
		t.Error("the rewritten file does not name its job")
	}
}

func TestMigrateKeepsDamageVisible(t *testing.T) {
	d, old, last := first(t)
	if err := errors.Join(os.Truncate(legacyFile(d.Path, 2, last), 50), d.Migrate(true)); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Load(2, last); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the damaged checkpoint: %v", err)
	}
	if _, err := d.Load(2, old); err != nil {
		t.Errorf("the one before: %v", err)
	}
}

// Another job of the name does not resume from them: a later one, or one that the marker file does not name.
func TestMigrateForAnotherJob(t *testing.T) {
	for _, marked := range []bool{false, true} {
		d, _, last := first(t)
		if marked {
			if err := WriteFile(d.mark(2), []byte(`{"other":1}`)); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(d.Migrate(marked), d.Mark(2)); err != nil {
			t.Fatal(err)
		}
		if got, err := d.Load(2, last); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("loaded %v, %v", got, err)
		}
		if got := names(t, filepath.Join(d.Path, leftBehind)); len(got) != 2 {
			t.Errorf("left behind are %q", got)
		}
	}
}
