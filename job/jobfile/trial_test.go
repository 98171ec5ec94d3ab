package jobfile

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"tributary/job"
)

const overRules = "search: {over: [{field: optimizer.rule, values: [adamw, sgd]}]}\n"

func TestTrial(t *testing.T) {
	const wsd = "steps: 600\noptimizer: {schedule: {kind: wsd, warmup: 60, decay: 120}}\n"
	for _, c := range []struct {
		file    string
		setting float32
		want    string
	}{
		{overRules + "optimizer: {hyper: {lr: 0.5}}", 1, "optimizer: {rule: sgd, hyper: {lr: 0.5}}"},
		{"search: {over: [{field: model.kind, values: [mlp, softmax]}], defaults: [model.hidden]}\nmodel: {kind: mlp, hidden: [8]}", 1, ""},
		{"search: {over: [{field: objective, values: [ldr, saddle]}]}", 1, "objective: saddle"},
		{wsd + "search: {steps: 50, over: [{field: batch, values: [4, 32]}]}", 1, "steps: 50\noptimizer: {schedule: {kind: wsd, warmup: 5, decay: 10}}"},
		{wsd + "search: {steps: 50, over: [{field: optimizer.schedule.warmup, values: [0, 300]}]}", 1,
			"steps: 50\noptimizer: {schedule: {kind: wsd, warmup: 25, decay: 10}}"},
		{wsd + "search: {over: [{field: steps, from: 10, to: 900, whole: true}]}", 10, "steps: 10\noptimizer: {schedule: {kind: wsd, warmup: 1, decay: 2}}"},
		{wsd + "search: {over: [{field: steps, from: 10, to: 900, whole: true}]}", 900,
			"steps: 900\noptimizer: {schedule: {kind: wsd, warmup: 60, decay: 120}}"},
	} {
		s, _ := combined(t, c.file)
		checkRoundTrip(t, s)
		got, err := Trial(s, []float32{c.setting})
		if want, _ := combined(t, c.want); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\n got %+v\nwant %+v", c.file, err, got, want)
		}
	}
}

// A search that was stored without a version builds the trials that it built then, and is the same job when it is submitted again.
func TestStoredSearchKeepsItsTrials(t *testing.T) {
	s, _ := combined(t, overRules+"steps: 600\nsearch.steps: 300\noptimizer: {hyper: {lr: 0.5}, schedule: {kind: wsd, warmup: 60, decay: 120}}")
	b, err := Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	stored, err := ParseSaved([]byte(strings.Replace(string(b), "  version: 3\n", "", 1)))
	if err != nil {
		t.Fatal(err)
	}
	got, err := Trial(stored, []float32{1})
	if want, _ := combined(t, "optimizer: {rule: sgd, schedule: {kind: wsd, warmup: 30, decay: 120}}"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v\n got %+v\nwant %+v", err, got, want)
	}
	if old := job.NewRecord(stored, nil); !job.NewRecord(s, nil).WithFormerDefaults(old).Same(old) {
		t.Error("the same file is another job than the stored one")
	}
	const command = "search: {command: [train], over: [{field: lr, from: 0, to: 1}]"
	s, _ = combined(t, command+"}")
	stored, _ = combined(t, command+"}")
	stored.Search.Version, stored.Search.Defaults = 1, nil
	if old := job.NewRecord(stored, nil); s.Search.NamesGoal() || !job.NewRecord(s, nil).WithFormerDefaults(old).Same(old) {
		t.Errorf("%+v is another search than the stored %+v", s.Search, stored.Search)
	}
}

func TestSearchIsRefusedAtTheStart(t *testing.T) {
	for _, c := range [][2]string{
		{overRules + "optimizer: {hyper: {eps: 1}}", `line 2: optimizer.hyper.eps: sgd has no "eps"`},
		{"search: {steps: 5, over: [{field: steps, values: [10, 20]}]}", "search.steps: has no meaning if steps is searched"},
		{overRules + "search.steps: 2\noptimizer.schedule: {kind: stages, stages: [{length: 100}, {length: 100}, {kind: cosine}]}",
			"does not fit into trials of 2 steps"},
	} {
		file, want := c[0], c[1]
		_, err := Parse([]byte(file))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", file, err, want)
		} else if _, hint, ok := strings.Cut(err.Error(), "--set "); ok {
			if _, after := Parse([]byte(file + "\n" + strings.Replace(hint, "=", ": ", 1))); after != nil {
				t.Errorf("%v\nand after following it: %v", err, after)
			}
		}
	}
}

func TestSearchWarnings(t *testing.T) {
	for _, c := range [][2]string{
		{"{trials: 2, over: [{field: batch, values: [4, 8]}]}", ""},
		{"{trials: 9, over: [{field: optimizer.hyper.lr, from: 0.1, to: 1}]}", ""},
		{"{trials: 2, over: [{field: batch, from: 4, to: 8, whole: true}]}", "the trials cover at most 2 of the 5 points of the search space"},
		{"{trials: 5, over: [{field: batch, values: [4, 8]}]}", "the search space has 2 points, so 3 of the 5 trials repeat others"},
		{"{trials: 2, over: [{field: batch, values: [4, 0]}]}", "trials with batch=0 will fail: batch: got 0, want 1 to 16777216"},
		{"{trials: 2, steps: 3, over: [{field: optimizer.schedule.warmup, values: [0, 50]}]}",
			"optimizer.schedule.warmup=0 and optimizer.schedule.warmup=50 give the same trial of 3 steps"},
		{"{trials: 3, by: grid, over: [{field: batch, values: [4, 8]}, {field: optimizer.hyper.lr, from: 0.1, to: 1}]}",
			"the grid has room for only one value of optimizer.hyper.lr: want more trials"},
	} {
		section, want := c[0], c[1]
		s, _ := combined(t, "search: "+section)
		if got := strings.Join(SearchWarnings(s), "\n"); got != want {
			t.Errorf("%s: %q, want %q", section, got, want)
		}
	}
}

// A value that was a default when the search was printed stays in every trial once it is assigned.
func TestAssignedValueIsNoDefault(t *testing.T) {
	const file = overRules + "search.defaults: [optimizer.hyper.lr]\noptimizer.hyper.lr: 0.01"
	s, _ := combined(t, file)
	c, err := Combine(s, []byte(file), []string{"optimizer.hyper.lr=0.5"})
	if err == nil {
		err = c.PrepareSearch()
	}
	if err != nil {
		t.Fatal(err)
	}
	if trial, err := Trial(c.Spec, []float32{1}); err != nil || trial.Optimizer.Hyper["lr"] != 0.5 {
		t.Errorf("%+v, %v", trial, err)
	}
}
