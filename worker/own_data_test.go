package worker

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/internal/base/rng"
	"tributary/internal/builtin/dataset"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/objective"
)

// fileOfRows writes a header and n rows, each made from its number and two random numbers from 0 to 1.
func fileOfRows(t *testing.T, name, header string, n int, row func(i int, a, b float64) string) string {
	t.Helper()
	text, k, path := header, rng.New(1, name), filepath.Join(t.TempDir(), name)
	for i := range n {
		text += row(i, k.Float64(uint64(2*i)), k.Float64(uint64(2*i+1))) + "\n"
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// trainAndMeasure trains a job and returns its task and its measures, which must be those that its record announces.
func trainAndMeasure(t *testing.T, s *job.Spec) (*Task, []measure.Value) {
	t.Helper()
	task, err := NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	var last []measure.Value
	if _, err := task.RunLocal(t.Context(), func(e Evaluated) error { last = e.Measures; return nil }); err != nil {
		t.Fatal(err)
	}
	if want := task.Spec.Measures(); !slices.EqualFunc(last, want, func(v measure.Value, m measure.Measure) bool { return v.Measure == m }) {
		t.Fatalf("got the measures %s, and the job announces %v", measure.List(last), want)
	}
	return task, last
}

func TestOwnMetricComesBeforeAccuracy(t *testing.T) {
	for rule, want := range map[string]string{"neural_ndcg": "ndcg", "ctr_welfare": "welfare", "gmadl": "mean_return", "road": "group_gap",
		"antidote": "flip_rate", "score": "robust_accuracy", "comp_sum_adversarial": "robust_accuracy"} {
		_, got := trainAndMeasure(t, objectiveJob(t, rule, "steps=1", "ranks=1", "model={kind: mlp, hidden: [4]}"))
		if got[0].Name != want || got[1].Measure != measure.Accuracy {
			t.Errorf("%s: got %s, want %s and then accuracy", rule, measure.List(got), want)
		}
	}
	people := fileOfRows(t, "people.csv", "a,b,sex,label\n", 200, func(i int, a, b float64) string { return fmt.Sprintf("%v,%v,%d,%v", a, b, i%2, a > b) })
	task, _ := trainAndMeasure(t, objectiveJob(t, "antidote", "steps=1", "data.name=csv", "data.path="+people, "data.columns={counterpart: sex}"))
	if copies := task.Test.Column(dataset.Counterpart).Copies; len(copies) != len(task.Test.X) || slices.Equal(copies, task.Test.X) {
		t.Error("the test examples of a table have no counterparts")
	}
}

func TestOwnListsStayWhole(t *testing.T) {
	sparse := fileOfRows(t, "train.txt", "", 400, func(i int, a, b float64) string { return fmt.Sprintf("%d qid:q%d 1:%v 2:%v", int(4*a), i/8, a, b) })
	table := fileOfRows(t, "lists.csv", "a,b,query,grade,label\n", 400, func(i int, a, b float64) string {
		return fmt.Sprintf("%v,%v,%d,%d,%v", a, b, i%50, int(4*a), a > 0.5)
	})
	divides := func(s *dataset.Set) bool {
		return slices.ContainsFunc(s.Test.Column("list").Data, func(id float64) bool { return slices.Contains(s.Train.Column("list").Data, id) })
	}
	ofTable := []string{"data.name=csv", "data.path=" + table, "data.columns={list: query, relevance: grade}"}
	for _, sets := range [][]string{{"data.name=libsvm", "data.path=" + sparse}, ofTable} {
		task, got := trainAndMeasure(t, objectiveJob(t, "neural_ndcg", append(sets, "steps=40", "ranks=1", "optimizer={rule: adam, hyper: {lr: 0.03}}")...))
		if task.Test.N != 80 || divides(task.Set) || divides(task.HoldOut(0.2, 1)) || got[0].Value < 0.97 {
			t.Errorf("%s: %d test examples and %s, want 10 whole lists and an NDCG of 0.97", sets[0], task.Test.N, measure.List(got))
		}
	}
	ranked, err := NewTask(objectiveJob(t, "neural_ndcg", "data.name=libsvm", "data.path="+sparse))
	if err != nil {
		t.Fatal(err)
	}
	rows, err := ranked.Schema.NewReader(strings.NewReader("0 qid:1 1:0\n3 qid:1 1:1\n"), "")
	if err != nil {
		t.Fatal(err)
	}
	for want := range 2 {
		if row, err := rows.Next(make([]float32, 2)); err != nil || row.Class != want {
			t.Errorf("a prediction reads %+v (%v), want class %d", row, err, want)
		}
	}
	stored, err := NewTask(objectiveJob(t, "neural_ndcg", append(ofTable, "data.reading=2")...))
	if err != nil || !divides(stored.Set) {
		t.Errorf("a job of an earlier release got another split: %v", err)
	}
	if got := strings.Join(stored.Warnings(), "\n"); !strings.Contains(got, "keeps its split by rows") {
		t.Errorf("that job warns %q", got)
	}
	plain := fileOfRows(t, "plain.txt", "", 20, func(i int, a, _ float64) string { return fmt.Sprintf("%d 1:%v", i%2, a) })
	if _, err := NewTask(objectiveJob(t, "neural_ndcg", "data.name=libsvm", "data.path="+plain)); !strings.Contains(fmt.Sprint(err), "line 1 has no qid") {
		t.Errorf("without qid: got %v", err)
	}
}

func TestTargetDomainFromAFile(t *testing.T) {
	source := fileOfRows(t, "source.csv", "a,b,label\n", 100, func(_ int, a, b float64) string { return fmt.Sprintf("%v,%v,%v", a, b, a > 0.5) })
	adapt := func(target string) *job.Spec {
		return objectiveJob(t, "dann", "steps=2", "model={kind: mlp, hidden: [4]}", "data.name=csv", "data.path="+source, "data.target="+target)
	}
	unlabelled, _ := trainAndMeasure(t, adapt(fileOfRows(t, "target.csv", "b,a\n", 30, func(_ int, a, b float64) string { return fmt.Sprintf("%v,%v", b+5, a) })))
	labelled, _ := trainAndMeasure(t, adapt(fileOfRows(t, "target.csv", "b,a,label\n", 30, func(_ int, a, b float64) string {
		return fmt.Sprintf("%v,%v,%v", b+5, a, a > 0.5)
	})))
	copies := unlabelled.Train.Column(objective.TargetDomain).Copies
	if len(copies) != len(unlabelled.Train.X) || copies[1] < 4 || !slices.Equal(copies, labelled.Train.Column(objective.TargetDomain).Copies) {
		t.Errorf("got the copies %v, want the target's rows in the source's columns and scale, whatever their labels", copies[:2])
	}
	if a, b := unlabelled.Tried(), labelled.Tried(); !strings.HasSuffix(a, "source.csv") || b != "30 examples of target.csv" || unlabelled.Digest == labelled.Digest {
		t.Errorf("tested on %s and on %s, want the source, then the target, and two digests", a, b)
	}
	for header, want := range map[string]string{"a,c\n1,2\n": "columns that are not there: b", "a,b\n": "no rows", "a,b\n1,\n": "line 2 has no value"} {
		if _, err := NewTask(adapt(fileOfRows(t, "bad.csv", header, 0, nil))); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", header, err, want)
		}
	}
}

func TestOwnLogGivesTheShapes(t *testing.T) {
	onLog := func(sets ...string) *job.Spec {
		s, err := jobfile.ForWorld(sets)
		if err == nil {
			err = jobfile.Apply(s, sets...)
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	choices := "world.stored=" + fileOfRows(t, "choices.csv", "observation_0,observation_1,action\n", 500, func(_ int, a, b float64) string {
		return fmt.Sprintf("%v,%v,%d", a, b, int(3*a))
	})
	task, got := trainAndMeasure(t, onLog(choices, "steps=150", "ranks=1", "optimizer.hyper.lr=0.03"))
	if w := task.World; w.Inputs != 2 || w.Outputs != 3 || got[0].Name != "action_accuracy" || got[0].Value < 0.85 || task.Spec.World.NeedsShape() {
		t.Errorf("got %+v and %s, want 2 inputs and 3 actions in the job, and an accuracy of 85 %%", w.Shape, measure.List(got))
	}
	forces := "world.stored=" + fileOfRows(t, "forces.csv", "observation_0,next_observation_0,action,reward,terminated,truncated\n", 500,
		func(i int, a, b float64) string { return fmt.Sprintf("%v,%v,%v,%v,0,%v", a, b, a-0.5, b, i%20 == 19) })
	if _, got := trainAndMeasure(t, onLog(forces, "steps=150", "ranks=1")); got[0].Name != "action_error" || got[0].Value > 0.1 {
		t.Errorf("got %s, want an action error below 0.1", measure.List(got))
	}
	for _, rule := range []string{"mahalo", "oppo"} {
		trainAndMeasure(t, onLog(forces, "objective="+rule, "steps=2"))
	}
	for want, sets := range map[string][]string{
		"no column reward: oppo needs": {choices, "objective=oppo"},
		"needs continuous actions":     {choices, "objective=mahalo"},
		"a log has no simulator":       {choices, "objective=ppo"},
		"whole number from 0 to 1":     {choices, "world.hyper.actions=2"},
		"no column observation_0":      {"world.stored=" + fileOfRows(t, "bad.csv", "x,action\n1,2\n", 0, nil)},
	} {
		if _, err := NewTask(onLog(sets...)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %q", sets, err, want)
		}
	}
}
