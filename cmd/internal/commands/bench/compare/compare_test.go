package compare

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/jobflags"
)

// The comparisons of docs/research/federated-results.md describe valid jobs.
func TestResultsAreJobs(t *testing.T) {
	all, err := readComparisons("../../../../../examples/federated/results.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range all {
		for _, v := range x.Variants {
			for _, p := range points(v.Grid) {
				if _, err := x.spec(&v, p, x.Tune); err != nil {
					t.Errorf("%s, %s, %v: %v", x.Name, v.Name, p, err)
				}
			}
		}
	}
}

const digitsComparison = `
- name: digits
  job: job.yaml
  set: [federated.rounds=8]
  tune: 9
  seeds: [1, 2]
  variants:
    - {name: tuned, grid: {federated.local.lr: [1e-6, 0.5], optimizer.hyper.lr: [1, 1e-6]}}
    - {name: slow, grid: {federated.local.lr: [1e-6], optimizer.hyper.lr: [1]}}
`

// The comparison chooses the best point of a grid, and its runs equal those of tributary simulate. No run is repeated,
// unless its line in the cache was truncated.
func TestCompare(t *testing.T) {
	dir := t.TempDir()
	file, keep := filepath.Join(dir, "what.yaml"), filepath.Join(dir, "kept.jsonl")
	for name, text := range map[string]string{file: digitsComparison, filepath.Join(dir, "job.yaml"): "{federated: {clients: 5}, eval: {every: 2}}"} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	compare := func() (*comparison, *kept) {
		t.Helper()
		all, err := readComparisons(file)
		if err != nil {
			t.Fatal(err)
		}
		runs, err := openKept(keep)
		if err == nil {
			err = all[0].run(t.Context(), runs)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := runs.close(); err != nil {
			t.Fatal(err)
		}
		return &all[0], runs
	}
	x, runs := compare()
	if got, want := x.Variants[0].best, []string{"federated.local.lr=0.5", "optimizer.hyper.lr=1"}; !slices.Equal(got, want) {
		t.Errorf("tuned to %v, want %v", got, want)
	}
	if runs.made != 8 || runs.found != 0 {
		t.Errorf("made %d and found %d runs, want 8 and 0", runs.made, runs.found)
	}
	if r := x.Variants[0].runs[0]; !slices.Equal(r.AccSteps, []float64{2, 4, 6, 8}) || r.last() < 0.5 {
		t.Errorf("got %+v", r)
	}
	text, err := os.ReadFile(keep)
	if err == nil {
		err = os.WriteFile(keep, bytes.TrimSuffix(text, []byte("}\n")), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	again, runs := compare()
	if runs.made != 1 || runs.found != 7 || !slices.Equal(again.Variants[0].runs[0].Acc, x.Variants[0].runs[0].Acc) {
		t.Errorf("made %d and found %d runs, want 1 and 7, with the same curves", runs.made, runs.found)
	}
	if _, runs = compare(); runs.made != 0 {
		t.Errorf("made %d runs again", runs.made)
	}

	x.Target, x.Variants[0].tuned = 0, nil // A variant whose grid has one point is not tuned.
	if out := printed(t, x); !strings.Contains(out, "| not tuned |") {
		t.Errorf("the table is:\n%s", out)
	}
}

// printed returns the table of a comparison.
func printed(t *testing.T, x *comparison) string {
	file, err := os.Create(filepath.Join(t.TempDir(), "table"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	defer func(stdout *os.File) { os.Stdout = stdout }(os.Stdout)
	os.Stdout = file
	x.print()
	out, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

func TestBadComparisons(t *testing.T) {
	file := filepath.Join(t.TempDir(), "what.yaml")
	for text, want := range map[string]string{
		"- {name: x, seed: 3}":                         "field seed not found",
		"- {name: x, tune: 1, seeds: [1, 2]}":          "x: want two or more consecutive seeds, and a different seed for tuning",
		"- {name: x, tune: 9, seeds: [1, 3]}":          "x: want two or more consecutive seeds",
		"- {name: x, tune: 9, seeds: [1, 2], set: []}": "x: want variants",
		"- {name: x, tune: 9, seeds: [1, 2], variants: [{name: a, grid: {seed: [1]}}, {name: b}]}": "x: want a grid of seed for b",
		"- {name: x, tune: 9, seeds: [1, 2], variants: [{name: a, grid: {seed: []}}]}":             "x: want values of seed for a",
	} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := readComparisons(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestCurve(t *testing.T) {
	r := &curve{AccSteps: []float64{5, 10, 15, 20, 25}, Acc: []float64{0.2, 0.7, 0.5, 0.8, 0.6}}
	if got := r.settled(); got != 0.7 { // the mean of the last two of five evaluations
		t.Errorf("settled at %v", got)
	}
	if a, b := r.rounds(0.7), r.rounds(0.9); a != 10 || !math.IsInf(b, 1) {
		t.Errorf("70 %% after %v rounds, 90 %% after %v", a, b)
	}
	fast := &curve{AccSteps: []float64{5, 10}, Acc: []float64{0.7, 0.1}}
	if !fast.before(r, 0.7) || fast.before(r, 0) || !r.before(fast, 0) {
		t.Error("with a target the faster one is better, else that which settles higher")
	}
	r.Diverged = true
	if r.settled() != 0 || r.last() != 0 {
		t.Errorf("diverged, and yet %v and %v", r.settled(), r.last())
	}
}

func TestHugeSettingsFileIsNotRead(t *testing.T) {
	huge := filepath.Join(t.TempDir(), "model.safetensors")
	writeFiles(t, huge, "")
	if err := os.Truncate(huge, maxKeptBytes+1); err != nil {
		t.Fatal(err)
	}
	_, asJob := (&jobflags.Flags{File: huge}).Load()
	_, asValue := (&jobflags.Flags{Set: []string{"optimizer.hyper=@" + huge}}).Load()
	_, asComparisons := readComparisons(huge)
	_, asCurves := openKept(huge)
	for _, err := range []error{asJob, asValue, asComparisons, asCurves, new(cli.Secret).UnmarshalText([]byte("@" + huge))} {
		wantLine(t, err, fmt.Sprint(huge, " has ", maxKeptBytes+1, " bytes"), "MiB at most")
	}
}

func TestRateBeforeRule(t *testing.T) {
	s, err := (&jobflags.Flags{Set: []string{"optimizer.hyper.lr=0.5", "optimizer.rule=sgd"}}).Load()
	if err != nil || s.Optimizer.Hyper["lr"] != 0.5 || len(s.Optimizer.Hyper) != 1 {
		t.Errorf("%+v, %v, want the rate without the built-in job's weight decay", s, err)
	}
	x := comparison{Set: []string{"optimizer.hyper.lr=0.5"}}
	if s, err = x.spec(&variant{Set: []string{"optimizer.rule=sgd"}}, nil, 1); err != nil || s.Optimizer.Hyper["lr"] != 0.5 {
		t.Errorf("a variant: %+v, %v", s, err)
	}
}
