package web

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gofrs/flock"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// write creates files in a folder. Its arguments alternate between names and contents.
func write(t *testing.T, dir string, files ...string) {
	t.Helper()
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(dir, files[i])
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(files[i+1]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func ids(all []*folder) []string {
	var names []string
	for _, f := range all {
		names = append(names, f.id)
	}
	slices.Sort(names)
	return names
}

func TestFind(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(t.TempDir(), "secret")
	write(t, secret, "job.yaml", "name: secret")
	write(t, dir, "a/job.yaml", "name: a", "a/ps-1/metrics.jsonl", "", "seeds/seed-1/job.yaml", "", "seeds/seed-2/job.yaml", "", "fed/FedAvg/rounds.jsonl", "",
		"notes.txt", "", "empty/x", "", "deep/er/still/job.yaml", "", "odd/job.yaml/x", "")
	for _, link := range [][2]string{{secret, "link"}, {dir + "/a", "absolute"}, {"a", "again"}} {
		if err := os.Symlink(link[0], filepath.Join(dir, link[1])); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := ids(find([]string{dir})), []string{"a", "again", "fed/FedAvg", "seeds/seed-1", "seeds/seed-2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := ids(find([]string{dir + "/a", secret, dir + "/a", "nosuch", dir + "/notes.txt"})); !slices.Equal(got, []string{"a", "a~2", "secret"}) {
		t.Errorf("runs themselves: got %q", got)
	}
}

// Links that lead out of the folder, and files that are not regular, are not read.
func TestOpen(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "secret", "x", "runs/a/job.yaml", "", "runs/b/job.yaml", "")
	for name, to := range map[string]string{"metrics.jsonl": "../../secret", "events.jsonl": dir + "/secret", "rounds.jsonl": "../b/job.yaml"} {
		if err := os.Symlink(to, filepath.Join(dir, "runs/a", name)); err != nil {
			t.Fatal(err)
		}
	}
	f := &folder{root: filepath.Join(dir, "runs"), dir: "a"}
	for name, fine := range map[string]bool{"job.yaml": true, "rounds.jsonl": true, "metrics.jsonl": false, "events.jsonl": false, "../b/job.yaml": true, "../../secret": false, ".": false, "nosuch": false} {
		file, err := f.open(name)
		if (err == nil) != fine {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil {
			file.Close()
		}
	}
}

const (
	measured = `{"loss":0.5,"step":7,"t":3.5,"timeline":1}` + "\n"
	finished = `{"state":"finished","step":7,"steps":7,"accuracy":0.9,"seconds":3}`
)

// A run does not count as running for ever: the last lines of its files determine its state.
func TestEnd(t *testing.T) {
	old := time.Now().Add(-time.Hour)
	for _, c := range []struct {
		name  string
		files []string
		lock  bool
		state string
		step  uint64
	}{
		{"finished", []string{rundir.MetricsFile, measured, rundir.SummaryFile, finished}, false, watch.Finished, 7},
		{"killed", []string{rundir.MetricsFile, measured + `{"loss":0.4,"step":8,"t":`}, false, killed, 7},
		{"resumed and killed", []string{rundir.MetricsFile, strings.ReplaceAll(measured, "7", "9"), rundir.SummaryFile, finished}, false, killed, 9},
		{"resumed and at work", []string{rundir.MetricsFile, strings.ReplaceAll(measured, "7", "9"), rundir.SummaryFile, finished}, true, watch.Running, 9},
		{"halted", []string{rundir.MetricsFile, measured, watch.EventsFile, `{"time":"2026-01-01T00:00:00Z","kind":"halt","text":"x"}`}, false, watch.Halted, 7},
		{"damaged", []string{rundir.MetricsFile, "\x00\xff\n{}\n", rundir.SummaryFile, "{"}, false, killed, 0},
		{"nothing yet", nil, false, "empty", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, append(c.files, rundir.JobFile, "name: x", rundir.LockFile, "")...)
			for i := 0; i < len(c.files); i += 2 {
				if err := os.Chtimes(filepath.Join(dir, c.files[i]), old, old); err != nil {
					t.Fatal(err)
				}
			}
			if c.lock {
				l := flock.New(filepath.Join(dir, rundir.LockFile))
				if ok, err := l.TryLock(); !ok || err != nil {
					t.Fatal(ok, err)
				}
				defer l.Unlock()
			}
			f := &folder{root: dir, dir: "."}
			if e := f.end(false); e.State != c.state || e.Step != c.step || e.live != c.lock {
				t.Errorf("got %q at step %d, live %v; want %q at %d", e.State, e.Step, e.live, c.state, c.step)
			}
		})
	}
}

// A file of any length is read piece by piece, and unusable lines are skipped without using memory.
func TestTail(t *testing.T) {
	dir := t.TempDir()
	f := &folder{root: dir, dir: "."}
	tl := tail{name: rundir.MetricsFile}
	var got []string
	read := func(want ...string) {
		t.Helper()
		got = nil
		collect := func(b []byte) { got = append(got, string(b)) }
		anew := tl.read(f, collect)
		for i := 0; i < 1000 && tl.done() < 1; i++ { // A call ends after readFor, which a busy machine can exceed.
			tl.read(f, collect)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %.80q, want %q (anew %v)", got, want, anew)
		}
	}
	read()
	write(t, dir, rundir.MetricsFile, "one\ntw")
	read("one")
	write(t, dir, rundir.MetricsFile, "one\ntwo\n"+strings.Repeat("x", 3*maxLine)+"\nthree\nfo")
	read("two", "three")
	write(t, dir, rundir.MetricsFile, "one\n")
	read("one") // A shorter file counts as a new file.
	write(t, dir, rundir.MetricsFile, "uno\ndue\n")
	read("uno", "due") // So does a longer file with other lines.
	write(t, dir, rundir.MetricsFile, "")
	read()
}

func TestParseMetric(t *testing.T) {
	for line, want := range map[string]rundir.Metric{
		`{"loss":0.5,"step":7,"t":3.5,"timeline":2}`: {Seconds: 3.5, Timeline: 2, Step: 7, Name: "loss", Value: 0.5},
		`{"step": 7, "accuracy": 1e-1}`:              {Seconds: 0, Timeline: 0, Step: 7, Name: "accuracy", Value: 0.1},
		`{"x":1,"y":2,"step":3,"loss":4}`:            {Seconds: 0, Timeline: 0, Step: 3, Name: "loss", Value: 4},
		`{"grad_norm":1,"step":3}`:                   {},
		`{"a\":1,\"loss":5,"step":3}`:                {},
		`{"loss":0.5,"step":`:                        {},
		`{"loss":"<img>","step":1}`:                  {},
		`{"loss":0.5,"step":-1}`:                     {},
		`{"loss":0.5,"step":1e300}`:                  {},
		`{"a":{"loss":1},"step":2}`:                  {},
		"":                                           {}, "null": {}, `"`: {}, `""`: {}, `"":`: {},
	} {
		got, ok := parseMetric([]byte(line), "accuracy")
		if ok != (want.Name != "") || ok && got != want {
			t.Errorf("%s: got %+v, %v, want %+v", line, got, ok, want)
		}
	}
}

func FuzzParseMetric(f *testing.F) {
	f.Add([]byte(measured))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := parseMetric(b, "accuracy"); ok && (m.Step == 0 || !slices.Contains([]string{"accuracy", "loss", "steps_per_second", watch.ConsensusDistance}, m.Name)) {
			t.Errorf("%q: %+v", b, m)
		}
	})
}

// A thousand runs can be listed.
func TestManyRuns(t *testing.T) {
	dir := t.TempDir()
	for i := range 1000 {
		write(t, dir, fmt.Sprintf("run-%04d/job.yaml", i), "name: x", fmt.Sprintf("run-%04d/metrics.jsonl", i), measured)
	}
	s := &Server{Folders: []string{dir}}
	if n := len(s.list(t.Context())); n != 1000 {
		t.Errorf("the list has %d runs", n)
	}
}
