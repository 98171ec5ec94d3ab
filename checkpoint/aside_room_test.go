package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// earlierJobsFolder has the files of an earlier submission. Shard 0 had the same settings, and shard 1 had others.
func earlierJobsFolder(t *testing.T) Dir {
	d := Dir{Path: t.TempDir(), Job: []byte(`{"seed":1}`)}
	for name, content := range map[string]string{
		"shard-0.job": `{"seed": 1}`, "shard-1.job": `{"seed":2}`, "metrics.jsonl": "", "notes.txt": "",
		"gen-0-0.shard-0.db": "", "gen-1-5.shard-0.db": "", "gen-1-5.shard-1.db": "",
		leftBehind + "/gen-1-9.shard-0.db": "",
	} {
		path := filepath.Join(d.Path, name)
		if err := errors.Join(makeDir(filepath.Dir(path)), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func TestMakeRoomDeletesNothingAndCanBeRepeated(t *testing.T) {
	d := earlierJobsFolder(t)
	for range 2 {
		if err := d.MakeRoom("old", "metrics.jsonl", "absent.jsonl"); err != nil {
			t.Fatal(err)
		}
		for folder, want := range map[string][]string{
			".":                 {"gen-0-0.shard-0.db", leftBehind, "notes.txt", "shard-0.job", "shard-1.job"},
			leftBehind:          {"old"},
			leftBehind + "/old": {"gen-1-5.shard-0.db", "gen-1-5.shard-1.db", "gen-1-9.shard-0.db", "metrics.jsonl"},
		} {
			if got := names(t, filepath.Join(d.Path, folder)); !slices.Equal(got, want) {
				t.Errorf("%s has %q, want %q", folder, got, want)
			}
		}
	}
	for shard, want := range []string{string(d.Job), `{"seed":2}`} {
		if got, err := os.ReadFile(filepath.Join(d.Path, MarkerName(shard))); string(got) != want {
			t.Errorf("the marker of shard %d is %s, want %s: %v", shard, got, want, err)
		}
	}
}

func TestFilesOmitsShardsOfOtherJobs(t *testing.T) {
	files, err := earlierJobsFolder(t).Files()
	if err != nil || len(files) != 3 {
		t.Fatalf("got %+v and %v, want the three files of shard 0", files, err)
	}
	for _, f := range files {
		if f.Shard != 0 || f.Left != (f.Cut.Step == 9) {
			t.Errorf("got %+v", f)
		}
	}
}
