package worker

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"tributary/job"
	"tributary/job/jobfile"
)

// amountsJob returns a function that makes jobs on one table, whose label is 0 or 1. They are not validated.
func amountsJob(t *testing.T) func(sets ...string) *job.Spec {
	path := fileOfRows(t, "amounts.csv", "a,b,y\n", 100, func(_ int, a, b float64) string { return fmt.Sprintf("%v,%v,%.0f", 100*a, b, a) })
	return func(sets ...string) *job.Spec {
		s := job.Default()
		s.Data = job.Data{Name: "csv", Path: path}
		for _, set := range sets {
			if err := jobfile.Set(s, set); err != nil {
				t.Fatal(err)
			}
		}
		return s
	}
}

func loadedTask(t *testing.T, s *job.Spec) *Task {
	t.Helper()
	task, err := NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	return task
}

func TestJobKeepsTheScalingOfItsFiles(t *testing.T) {
	with := amountsJob(t)
	for _, scaling := range []string{job.RangeScaling, job.StandardScaling} {
		first := with("data.scaling=" + scaling)
		model := described(t, first)
		schema, _ := json.Marshal(loadedTask(t, first).Schema)
		for _, set := range []string{"model.init=" + model, "model.adapters.from=" + model, "distill.teacher=" + model,
			"objective.past=" + model, "data.upsample=" + model, "data.schema=" + fileOfRows(t, "schema.json", string(schema), 0, nil)} {
			s := with(set)
			if data, err := Load(s); err != nil || data.Schema.Standardized != (scaling == job.StandardScaling) || ScalingOf(s) != scaling {
				t.Errorf("%s with the scaling %s: got %s, %v", set, scaling, ScalingOf(s), err)
			}
		}
	}
}

// sampleSchema writes the schema that tributary data -o gives the job's table.
func sampleSchema(t *testing.T, s *job.Spec, byRange bool) string {
	t.Helper()
	source := Source(&s.Data)
	source.ByRange = byRange
	schema, _, err := source.Schema()
	if err != nil {
		t.Fatal(err)
	}
	return fileOfRows(t, "schema.json", string(must(json.Marshal(schema))), 0, nil)
}

func TestNewSchemaServesJobsByRange(t *testing.T) {
	with := amountsJob(t)
	old, fresh := "data.schema="+sampleSchema(t, with(), true), "data.schema="+sampleSchema(t, with(), false)
	for _, why := range []string{"data.scaling=range", "model.init=" + described(t, with("data.scaling=range"))} {
		for _, sets := range [][]string{{why}, {why, "federated={}", "data.path=", "data.name=local"}} {
			got, want := must(NewRecord(with(append(sets, fresh)...))).Data, must(NewRecord(with(append(sets, old)...))).Data
			if got.Digest != want.Digest || got.Reading != want.Reading || string(got.Schema) != string(want.Schema) {
				t.Errorf("%v: got %s, want %s", sets, got.Schema, want.Schema)
			}
		}
	}
}

func TestJobsThatScaleByRange(t *testing.T) {
	with := amountsJob(t)
	for _, sets := range [][]string{{"data.scaling=range"}, {"model.kind=sparse"}, {"objective=aqc"}, {"federated={}", "privacy={epsilon: 3, clip: 1}"}} {
		if task := loadedTask(t, with(sets...)); task.Schema.Standardized || task.Schema.Columns[0].Center != 0 {
			t.Errorf("%v: got %+v", sets, task.Schema)
		}
	}
	old, _ := NewRecord(with("data.scaling=range"))
	fresh, _ := NewRecord(with())
	if err := fresh.SameData(old.Data); fresh.Same(old) || !errors.Is(err, job.ErrOtherData) {
		t.Errorf("jobs with different scalings count as the same: %v", err)
	}
}

func TestImpossibleScalingIsRefused(t *testing.T) {
	with := amountsJob(t)
	for _, sets := range [][]string{{"model.kind=sparse"}, {"federated={}", "privacy={epsilon: 3, clip: 1}"}, {"data.schema=" + sampleSchema(t, with(), true)}} {
		if _, err := NewRecord(with(append(sets, "data.scaling=standard")...)); !strings.HasSuffix(fmt.Sprint(err), "set data.scaling=range") {
			t.Errorf("%v: got %v", sets, err)
		}
		must(NewRecord(with(append(sets, "data.scaling=range")...)))
	}
}

func TestAttackMovesAShareOfTheRange(t *testing.T) {
	task := loadedTask(t, amountsJob(t)("data.scaling=standard", "objective={rule: score, hyper: {eps: 0.05}}"))
	b, err := newBatch(task)
	if err != nil {
		t.Fatal(err)
	}
	b.take([]int{0, 1, 2, 3, 4, 5, 6, 7}, b.moment(0))
	b.attack([]float32{1, 1, -1, -1, 0, 0})
	most := 0.0
	for i, x := range b.x[:16] {
		c := task.Schema.Columns[i%2]
		most = max(most, math.Abs(float64(b.x[16+i]-x))*c.Scale/float64(c.Max-c.Min))
	}
	if math.Abs(most-0.05) > 1e-5 {
		t.Errorf("the attack moves a feature by %v of its range, want 0.05", most)
	}
}

func TestRegressionRefusesWhatNeedsClasses(t *testing.T) {
	with := amountsJob(t)
	for _, set := range []string{"distill.teacher=x", "objective=score", "data.upsample=x", "data.target=x", "data.balance=true",
		"data.tail=2", "data.only=[1]", "data.label_noise=0.1", "federated.local.surrogate=2"} {
		_, err := NewTask(with("data.scaling=standard", "data.label=a", set))
		if field, _, _ := strings.Cut(set, "="); !strings.Contains(strings.ReplaceAll(fmt.Sprint(err), ":", ""), field+" needs classes") {
			t.Errorf("%s: got %v", set, err)
		}
	}
	_, err := NewTask(with("data.scaling=standard", "data.label=a", "federated={}", "privacy={epsilon: 3, clip: 1}"))
	wantProblem(t, err, "data.schema", "only from a public schema")
}
