package jobflags

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

// The built-in job's warm-up shrinks with its number of steps, but a warm-up that the user sets is kept.
func TestShortJobs(t *testing.T) {
	for _, c := range []struct {
		set  []string
		want uint64 // updates of warm-up
		err  string
	}{
		{nil, 20, ""},
		{[]string{"steps=6000"}, 20, ""},
		{[]string{"steps=300"}, 10, ""},
		{[]string{"steps=5"}, 0, ""},
		{[]string{"steps=1"}, 0, ""},
		{[]string{"steps=5", "optimizer.schedule.warmup=3"}, 3, ""},
		{[]string{"steps=300", "optimizer={schedule: {warmup: 30}}"}, 30, ""},
		{[]string{"steps=5", "optimizer.schedule.kind=linear"}, 0, ""},
		{[]string{"steps=5", "optimizer.schedule.warmup=20"}, 0, "warmup: got 20, longer than the 5 updates there are"},
	} {
		s, err := (&Flags{Set: c.set}).Load()
		switch {
		case c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)), c.err == "" && err != nil:
			t.Errorf("%v: %v, want %q", c.set, err, c.err)
		case err == nil && s.Optimizer.Schedule.Warmup != c.want:
			t.Errorf("%v: a warm-up of %d updates, want %d", c.set, s.Optimizer.Schedule.Warmup, c.want)
		}
	}
}

// Only tables and sites hold out rows by their values. Other data refuse that request, and do not print that default.
func TestHoldoutByValuesIsHonouredOrRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "job.yaml")
	load := func(text []byte, set ...string) (*job.Spec, error) {
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return (&Flags{File: file, Set: set}).Load()
	}
	digits := []byte("{name: j, model: {kind: softmax}, data: {name: digits}, federated: {holdout: 0.2}}")
	if _, err := load(digits, "federated.holdout_by=values"); err == nil || !strings.Contains(err.Error(), "not digits") {
		t.Errorf("digits by values: %v", err)
	}
	if _, err := load(digits, "federated.holdout_by=position"); err != nil {
		t.Errorf("digits by position: %v", err)
	}
	if s, err := load(digits, "federated.holdout_by=values", "data={name: csv, path: rows.csv}"); err != nil || !s.HoldsOutByValues() {
		t.Errorf("a table by values: %v", err)
	}
	s, err := load(digits)
	if err != nil {
		t.Fatal(err)
	}
	printed, _ := jobfile.Marshal(s)
	if _, err := load(printed); err != nil {
		t.Errorf("the printed job: %v", err)
	}
}

// KEY=@FILE is replaced with the file's content on the machine that creates the job.
func TestSetFromFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hyper.json")
	if err := os.WriteFile(file, []byte(`{"lr": 0.5}`), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := (&Flags{Set: []string{"optimizer.hyper=@" + file}}).Load()
	if err != nil || s.Optimizer.Hyper["lr"] != 0.5 {
		t.Errorf("%v: %v", s, err)
	}
	if _, err := (&Flags{Set: []string{"optimizer.hyper=@" + file + "x"}}).Load(); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("a file that is not there: %v", err)
	}
}

// A printed job must train like the job itself, although it names every field.
func TestPrintedIntervalsOfNodes(t *testing.T) {
	for _, c := range []struct {
		set              string
		checkpoint, eval uint64
	}{
		{"model.hidden=[8]", 10, 10},
		{"decentralized.rounds=120", 80, 80},
		{"eval.every=20", 60, 20},
	} {
		f := &Flags{File: filepath.Join(t.TempDir(), "job.yaml"), Set: []string{c.set}}
		if err := os.WriteFile(f.File, []byte("{model: {kind: mlp, hidden: [4000]}, decentralized: {nodes: 2, rounds: 100}}"), 0o644); err != nil {
			t.Fatal(err)
		}
		s, err := f.Load()
		if err != nil {
			t.Fatal(err)
		}
		if s = f.withNodeIntervals(s); s.Checkpoint.Every != c.checkpoint || s.Eval.Every != c.eval {
			t.Errorf("%s: checkpoint.every %d and eval.every %d, want %d and %d", c.set, s.Checkpoint.Every, s.Eval.Every, c.checkpoint, c.eval)
		}
	}
}
