package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
)

// What a killed process left of files that it did not finish goes at the next
// start, also where the folder's name looks like a pattern; files of other shards
// stay.
func TestClean(t *testing.T) {
	d := Dir{Path: filepath.Join(t.TempDir(), "run [1]", "job")}
	if err := d.Clean(2); err != nil {
		t.Errorf("without a folder: %v", err)
	}
	if err := serving(t, d, 2).Save(2, ledger.CheckpointID{Timeline: 1, Step: 10}, sample()); err != nil {
		t.Fatal(err)
	}
	keep := []string{"gen-1-10.shard-2.db", "shard-2.job", ".gen-1-20.shard-21.db-123", "gen-1-20.shard-2.db-1", "metrics.jsonl"}
	for _, name := range append(keep[2:], ".gen-1-20.shard-2.db-123", ".gen-2-5.shard-2.db-9", ".shard-2.job-7") {
		if err := os.WriteFile(filepath.Join(d.Path, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Clean(2); err != nil {
		t.Fatal(err)
	}
	slices.Sort(keep)
	if got := names(t, d.Path); !reflect.DeepEqual(got, keep) {
		t.Errorf("left are %q, want %q", got, keep)
	}
}

func names(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

// What a killed process left of a file goes when the file is written again, but
// not what another one may be writing.
func TestWriteFile(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "model [1]")
	for left, age := range map[string]time.Duration{".model [1]-1": 2 * time.Hour, ".model [1]-2": time.Minute, ".model [2]-3": 2 * time.Hour} {
		path := filepath.Join(dir, left)
		if err := os.WriteFile(path, []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
	}
	for _, text := range []string{"old", "new"} {
		if err := WriteFile(name, []byte(text)); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(name); err != nil || string(b) != text {
			t.Errorf("written is %q, %v", b, err)
		}
	}
	if got, want := names(t, dir), []string{".model [1]-2", ".model [2]-3", "model [1]"}; !slices.Equal(got, want) {
		t.Errorf("left are %q, want %q", got, want)
	}
}

// A crash of the machine may take a new folder with all in it, unless the folder
// above was synced.
func TestNewFoldersAreSynced(t *testing.T) {
	var synced []string
	was := syncDir
	syncDir = func(dir string) error { synced = append(synced, dir); return was(dir) }
	defer func() { syncDir = was }()
	root := t.TempDir()
	d := Dir{Path: filepath.Join(root, "data", "job")}
	if err := serving(t, d, 0).Save(0, ledger.CheckpointID{Timeline: 1, Step: 10}, sample()); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{root, filepath.Join(root, "data")} {
		if !slices.Contains(synced, dir) {
			t.Errorf("%s is not synced, but %q", dir, synced)
		}
	}
	// Who keeps the metrics may have made the job's folder before.
	synced = nil
	if err := os.Mkdir(filepath.Join(root, "data", "other"), 0o755); err != nil {
		t.Fatal(err)
	}
	serving(t, Dir{Path: filepath.Join(root, "data", "other")}, 0)
	if dir := filepath.Join(root, "data"); !slices.Contains(synced, dir) {
		t.Errorf("%s is not synced, but %q", dir, synced)
	}
}

// In a folder that is not the shard's, cuts cannot be read now, and none are
// written there. Those of another job of its name are put aside.
func TestMark(t *testing.T) {
	d, id := Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}, ledger.CheckpointID{Timeline: 1, Step: 10}
	const want = "is not the folder that shard 0 of the job was served from: is its disk mounted"
	if err := d.Save(0, id, sample()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Save in an unknown folder: %v", err)
	}
	if _, err := d.Load(0, id); err == nil || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), want) {
		t.Errorf("Load from an unknown folder: %v", err)
	}
	if err := serving(t, d, 0).Save(0, id, sample()); err != nil {
		t.Fatal(err)
	}
	if _, err := serving(t, d, 0).Load(0, id); err != nil {
		t.Errorf("marked twice: %v", err)
	}
	other := Dir{Path: d.Path, Job: []byte(`{"name":"job","other":true}`)}
	for range 2 {
		if err := serving(t, other, 0).Save(0, id, sample()); err != nil {
			t.Fatal(err)
		}
		d, other = other, d
	}
	if got, want := names(t, filepath.Join(d.Path, leftBehind)), []string{"gen-1-10.shard-0.db", "gen-1-10.shard-0.db.1"}; !slices.Equal(got, want) {
		t.Errorf("put aside are %q, want %q", got, want)
	}
}

// A cut that was left behind can still be read, and is not removed.
func TestLeaveBehind(t *testing.T) {
	d, id, _ := saved(t, sample())
	for range 2 {
		if err := d.Drop(2, &ledger.Kept{Timeline: 2, Cuts: []ledger.CheckpointID{{Timeline: 2, Step: 5}}, Left: []ledger.CheckpointID{id}}); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := d.Load(2, id); err != nil || !reflect.DeepEqual(got, sample()) {
		t.Errorf("Load = %v, %v", got, err)
	}
	files, err := Find(d.Path)
	if err != nil || len(files) != 1 || !files[0].Left || files[0].Job != "job" {
		t.Fatalf("found %+v, %v", files, err)
	}
	if rec, err := files[0].Record(); err != nil || string(rec) != aJob {
		t.Errorf("its record is %q, %v", rec, err)
	}
}

func TestLock(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	unlock, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(dir); err == nil || !strings.Contains(err.Error(), "in use by another server: give each one of its own") {
		t.Errorf("a second lock: %v", err)
	}
	if err := unlock(); err != nil {
		t.Fatal(err)
	}
	if unlock, err = Lock(dir); err != nil {
		t.Fatalf("after the first has gone: %v", err)
	}
	if err := unlock(); err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(filepath.Join(dir, "lock")); err == nil || !strings.Contains(err.Error(), "is a file, not a folder") {
		t.Errorf("a file in place of the folder: %v", err)
	}
}

func TestFind(t *testing.T) {
	root := t.TempDir()
	for _, job := range []string{"b", "a"} {
		for _, step := range []uint64{20, 9} {
			if err := serving(t, Dir{Path: filepath.Join(root, "ps-1", job)}, 1).Save(1, ledger.CheckpointID{Timeline: 1, Step: step}, sample()); err != nil {
				t.Fatal(err)
			}
		}
	}
	link := filepath.Join(t.TempDir(), "data")
	if err := os.Symlink(root, link); err != nil {
		t.Fatal(err)
	}
	files, err := Find(link)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range files {
		got = append(got, f.Job+" "+filepath.Base(f.Path))
		if err := f.Verify(); err != nil {
			t.Error(err)
		}
	}
	if want := []string{"a gen-1-9.shard-1.db", "a gen-1-20.shard-1.db", "b gen-1-9.shard-1.db", "b gen-1-20.shard-1.db"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
	if _, err := Find(filepath.Join(root, "nowhere")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no such folder: %v", err)
	}
}
