package worker

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"tributary/internal/builtin/train"
	"tributary/layout"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

func testScores(task *Task, m train.Model, params []float32, outputs int) []float32 {
	scores := make([]float32, task.Test.N*outputs)
	m.Scores(params, task.Test.X, task.Test.N, scores)
	return scores
}

func wantScores(t *testing.T, what string, got, want []float32) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5 }) {
		t.Errorf("%s: the scores begin with %v, want %v", what, got[:4], want[:4])
	}
}

// In every role, a model gives a row the scores that it gave with its own scaling.
func TestModelsOfTheOtherScalingAreConverted(t *testing.T) {
	with := amountsJob(t)
	const mlp = "model={kind: mlp, hidden: [9]}"
	for _, c := range []struct {
		trained string
		sets    []string
	}{
		{"data.scaling=standard", []string{"data.scaling=range"}},
		{"data.scaling=range", []string{"data.scaling=standard"}},
		{"data.scaling=standard", []string{"federated={}", "privacy={epsilon: 3, clip: 1}"}},
	} {
		t.Run(fmt.Sprint(c.sets), func(t *testing.T) {
			file, first := described(t, with(mlp, c.trained)), loadedTask(t, with(mlp, c.trained))
			saved := must(OpenModel(file))
			want := testScores(first, saved.model, saved.params, 2)
			next := func(sets ...string) *Task {
				task := loadedTask(t, with(slices.Concat([]string{mlp}, c.sets, sets)...))
				if err := task.CheckData(); err != nil || !scaleDifferently(first.Schema, task.Schema) {
					t.Fatalf("%v: want a job of the other scaling, got %v", sets, err)
				}
				return task
			}

			task, l := next("model.init="+file), must(layout.New(saved.model.Tensors(), 0))
			initial := must(InitialParams(task.Spec, l))
			wantScores(t, "model.init", testScores(task, saved.model, initial, 2), want)
			if !slices.Equal(initial, must(task.InitialParams(l))) || OpenInitialParams(task.Spec, l) != nil {
				t.Error("a cluster and a simulation start from different parameters")
			}

			task = next("distill={kind: mlp, hidden: [9]}", "distill.teacher="+file)
			wantScores(t, "distill.teacher", testScores(task, saved.model, must(newTeacher(task)).params, 2), want)

			task = next("model.adapters.rank=1", "model.adapters.from="+file)
			rec := must(task.Record())
			l = must(layout.New(rec.Tensors, 0))
			_, merged, err := MergeAdapters(rec, l, make([]float32, l.P))
			wantScores(t, "model.adapters.from", testScores(task, saved.model, must(merged, err), 2), want)

			if next("data.upsample="+file).Digest != loadedTask(t, with("data.upsample="+file)).Digest {
				t.Error("data.upsample repeats other rows")
			}
		})
	}
}

func TestSparseModelIsConverted(t *testing.T) {
	with := amountsJob(t)
	first := loadedTask(t, with("model.kind=sparse", "data.schema="+sampleSchema(t, with(), false)))
	file := described(t, first.Spec)
	saved := must(OpenModel(file))
	next := loadedTask(t, with("model.kind=sparse", "data.schema="+sampleSchema(t, with(), true), "model.init="+file))
	initial := must(InitialParams(next.Spec, must(layout.New(saved.model.Tensors(), 0))))
	wantScores(t, "model.init", testScores(next, saved.model, initial, 2), testScores(first, saved.model, saved.params, 2))
}

func TestPastEncoderIsConverted(t *testing.T) {
	with := amountsJob(t)
	file := described(t, with("objective=sy_con", "data.scaling=standard"))
	features := func(scaling string) []float32 {
		task := loadedTask(t, with("objective=sy_con", "objective.past="+file, scaling))
		_, loss, err := task.newModel(nil)
		v := must(loss, err).viewers
		return testScores(task, v.encoder, v.previous, loss.Outputs())
	}
	wantScores(t, "objective.past", features("data.scaling=range"), features("data.scaling=standard"))
}
