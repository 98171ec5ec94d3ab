package up

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/local/proc"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
	"tributary/measure"
)

// Commands that begin within the same second never share a folder.
func TestNewRun(t *testing.T) {
	t.Chdir(t.TempDir())
	spec := job.Default()
	spec.Name = "digits"
	var mu sync.Mutex
	seen := map[string]bool{}
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() {
			dir, err := (rundir.OutputFlags{}).Create("", spec, "tributary up")
			mu.Lock()
			defer mu.Unlock()
			if err != nil || seen[dir] {
				t.Errorf("got %s, %v, which is taken: %v", dir, err, seen[dir])
			}
			seen[dir] = true
		})
	}
	wg.Wait()
	if _, err := (rundir.OutputFlags{}).Create("mine", spec, "tributary up"); err != nil {
		t.Error(err)
	}
	if _, err := (rundir.OutputFlags{}).Create("mine", spec, "tributary up"); err == nil || !strings.Contains(err.Error(), "mine holds an earlier run") {
		t.Errorf("the second run in one folder: %v", err)
	}
	if err := os.WriteFile("file", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := (rundir.OutputFlags{}).Create("file/run", spec, "tributary up"); err == nil || !strings.Contains(err.Error(), "choose a writable folder with --dir") {
		t.Errorf("a folder below a file: %v", err)
	}
}

// brief runs the digits job for a few steps with a constant rate.
func brief(dir string, sets ...string) *Cmd {
	c := &Cmd{RunFlags: RunFlags{Dir: dir, Plain: true}}
	c.Set = append([]string{"steps=6", "servers=1", "workers=1", "ranks=2", "eval.every=0", "optimizer.schedule={kind: constant, warmup: 0}"}, sets...)
	return c
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// files returns the contents of a folder's files, by name.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			info, err := d.Info()
			if err != nil {
				return err
			}
			all[path] = info.ModTime().String()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Resuming a finished run changes nothing. If the run is made longer, it ends with the same model as a run that had
// that length from the start.
func TestResumeLonger(t *testing.T) {
	dir, whole := filepath.Join(t.TempDir(), "run"), filepath.Join(t.TempDir(), "whole")
	if err := errors.Join(brief(dir).Run(t.Context()), brief(whole, "steps=10").Run(t.Context())); err != nil {
		t.Fatal(err)
	}
	before := files(t, dir)
	if err := (&Cmd{Resume: dir}).Run(t.Context()); err != nil {
		t.Error(err)
	}
	after := files(t, dir)
	for name, was := range before {
		if after[name] != was {
			t.Errorf("resuming a finished run changed %s", name)
		}
	}
	if len(after) != len(before) {
		t.Errorf("resuming a finished run made %d files of %d", len(after), len(before))
	}
	resume := func(sets ...string) error {
		c := &Cmd{Resume: dir, RunFlags: RunFlags{Plain: true}}
		c.Set = sets
		return c.Run(t.Context())
	}
	for set, want := range map[string]string{"optimizer.rule=sgd": "optimizer: cannot change in a run", "steps=5": "steps=5: the run has made 6 already"} {
		if err := resume(set); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--set %s: got %v, want %q", set, err, want)
		}
	}
	if err := resume("steps=10"); err != nil {
		t.Fatal(err)
	}
	same := func(file string) bool {
		return bytes.Equal(read(t, filepath.Join(dir, file)), read(t, filepath.Join(whole, file)))
	}
	if !same(rundir.JobFile) {
		t.Errorf("the job file is not that of the longer job:\n%s", read(t, filepath.Join(dir, rundir.JobFile)))
	}
	a, b := rundir.ReadSummary(dir), rundir.ReadSummary(whole)
	if a.Step != 10 || a.Value(measure.TestLoss) != b.Value(measure.TestLoss) {
		t.Errorf("made longer it came to step %d with a loss of %v, want 10 and %v", a.Step, a.Value(measure.TestLoss), b.Value(measure.TestLoss))
	}
}

// A run that is stopped before it begins counts as stopped, not as successful.
func TestUpStopped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := brief(filepath.Join(t.TempDir(), "run")).Run(ctx); !errors.Is(err, cli.ErrStopped) {
		t.Errorf("got %v", err)
	}
}

// A run that was stopped after its job was submitted, and before its workers came, resumes.
func TestResumeUnbegun(t *testing.T) {
	c := brief(filepath.Join(t.TempDir(), "run"))
	spec, err := c.Load()
	if err != nil {
		t.Fatal(err)
	}
	u, err := c.Prepare(spec)
	if err == nil {
		u.dir, err = (rundir.OutputFlags{}).Create(c.Dir, spec, "tributary up")
	}
	if err != nil {
		t.Fatal(err)
	}
	u.log = slog.New(slog.DiscardHandler)
	life, kill := context.WithCancel(t.Context())
	supervisor := proc.NewSupervisor(life, u.log, 2)
	supervisor.Dismiss()
	err = u.start(life, supervisor)
	kill()
	if err := errors.Join(err, supervisor.Wait(), u.link.Close(), u.broker.Close()); err != nil {
		t.Fatal(err)
	}
	if err := (&Cmd{Resume: c.Dir}).Run(t.Context()); err != nil || rundir.ReadSummary(c.Dir).Step != spec.Steps {
		t.Errorf("%v after %d steps", err, rundir.ReadSummary(c.Dir).Step)
	}
}

func TestSeeds(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "runs")
	c := brief(dir)
	c.Seeds = 2
	if err := c.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	one, two := rundir.ReadSummary(filepath.Join(dir, "seed-1")), rundir.ReadSummary(filepath.Join(dir, "seed-2"))
	if one.Seed != 1 || two.Seed != 2 || one.Value(measure.TestLoss) == two.Value(measure.TestLoss) {
		t.Errorf("two seeds: %+v, %+v", one, two)
	}
	if text := string(read(t, filepath.Join(dir, rundir.SummaryFile))); !strings.Contains(text, `"deviation"`) {
		t.Errorf("no mean in %s", text)
	}
	read(t, filepath.Join(dir, rundir.CurvesFile))
}

// A run whose job names a file can be resumed from another folder.
func TestResumeElsewhere(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, c := range []*Cmd{brief("base"), brief("tuned", "model.adapters={rank: 2, from: base/model.safetensors}")} {
		if err := c.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir("base")
	c := &Cmd{Resume: filepath.Join(dir, "tuned")}
	c.Set = []string{"steps=8"}
	if err := c.Run(t.Context()); err != nil || rundir.ReadSummary(c.Resume).Step != 8 {
		t.Errorf("at step %d: %v", rundir.ReadSummary(c.Resume).Step, err)
	}
}
