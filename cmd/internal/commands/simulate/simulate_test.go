package simulate

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"tributary/cmd/internal/commands/up"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/local/rundir"
	"tributary/measure"
)

// The summary of runs with different seeds includes those that have finished, and a stopped run resumes with the
// others.
func TestSimulateSeeds(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	short := []string{"federated.rounds=3", "federated.clients=10"}
	if err := (&Cmd{Flags: jobflags.Flags{Set: short}, Dir: dir, Seeds: 3, Plain: true}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	sum := func() (s results.SeedStats) {
		b, err := os.ReadFile(filepath.Join(dir, rundir.SummaryFile))
		if err == nil {
			err = json.Unmarshal(b, &s)
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	want := sum()
	if _, deviation := want.Of(measure.Accuracy); len(want.Seeds) != 3 || deviation == 0 {
		t.Errorf("summed up %+v", want)
	}
	// Pretend that the second run was killed before it saved anything.
	for _, name := range []string{rundir.SummaryFile, "rounds.jsonl", "decisions.jsonl"} {
		if err := os.Remove(filepath.Join(dir, "seed-2", name)); err != nil {
			t.Fatal(err)
		}
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := (&Cmd{Resume: dir, Plain: true}).Run(ended); !errors.Is(err, cli.ErrStopped) {
		t.Errorf("stopped at once: %v", err)
	}
	if err := (&Cmd{Resume: dir, Plain: true}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := sum(); !reflect.DeepEqual(got, want) {
		t.Errorf("resumed: %+v, want %+v", got, want)
	}
}

// Variants that --set makes equal run once, under the name of the resulting strategy.
func TestSimulateVariants(t *testing.T) {
	for set, want := range map[string]string{"seed=2": "FedAvg FedYogi", "strategy=FedAdam": "FedAdam", "optimizer.rule=sgd": "FedAvg sgd", "optimizer.rule=lion": "lion",
		"decentralized.rule=dsgd": "dsgd"} {
		runs, err := (&Cmd{Flags: jobflags.Flags{Set: []string{set}}, Seeds: 1, Dir: t.TempDir()}).runs()
		if err != nil {
			t.Errorf("--set %s: %v", set, err)
		}
		var names []string
		for _, r := range runs {
			names = append(names, r.name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("--set %s trains %s, want %s", set, got, want)
		}
	}
}

// Each mistake is reported in one line, before any run begins.
func TestSimulateMistakes(t *testing.T) {
	dir := t.TempDir()
	job := func(text string) string {
		file := filepath.Join(t.TempDir(), "job.yaml")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return file
	}
	of := func(file string) string { // of returns a run's folder with a file that only that kind of run has.
		dir := filepath.Dir(job("federated: {rounds: 2}"))
		if err := os.WriteFile(filepath.Join(dir, file), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	if err := (&up.Cmd{Resume: of("rounds.jsonl")}).Run(t.Context()); err == nil || !strings.Contains(err.Error(), "is a simulation: resume with tributary simulate --resume") {
		t.Errorf("tributary up went on with a simulation: %v", err)
	}
	for _, x := range []struct {
		c    Cmd
		want string
	}{
		{Cmd{Seeds: 1, Resume: of("log.jsonl")}, "is a run of tributary up: resume with tributary up --resume"},
		{Cmd{Seeds: 1, Replay: "nowhere.jsonl", Flags: jobflags.Flags{File: job("federated: {rounds: 2}")}}, "--replay: stat nowhere.jsonl: no such file"},
		{Cmd{}, "--seeds: got 0, want 1 or more"},
		{Cmd{Seeds: 1, Replay: "decisions.jsonl"}, "--replay is for one federated job"},
		{Cmd{Seeds: 1, Replay: "decisions.jsonl", Flags: jobflags.Flags{File: job("decentralized: {rounds: 2}")}}, "--replay is for one federated job"},
		{Cmd{Seeds: 2, Resume: dir}, "--resume takes everything from its folder"},
		{Cmd{Seeds: 1, Resume: dir}, "no such file"},
		{Cmd{Seeds: 1, Flags: jobflags.Flags{File: job("name: plain")}}, "has no clients: want a section federated"},
	} {
		if err := x.c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v, want one line with %q", err, x.want)
		}
	}
}
