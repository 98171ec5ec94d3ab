package worker

import (
	"path/filepath"
	"slices"
	"testing"

	"tributary/checkpoint"
	"tributary/job/jobfile"
	"tributary/layout"
)

// A job whose objective has tensors of its own begins with the file of a model that was
// trained without it, or with it; probabilities of the finished model are those that the
// objective learned.
func TestFirstFromFile(t *testing.T) {
	dir := t.TempDir()
	save := func(name, objective, init string) (string, []float32, *layout.Layout) {
		s := objectiveJob(t, objective, "data.name=digits", "model.kind=softmax", "seed=3")
		if err := jobfile.Set(s, "model.init="+init); err != nil {
			t.Fatal(err)
		}
		rec, err := NewRecord(s)
		if err != nil {
			t.Fatal(err)
		}
		l, err := layout.New(rec.Tensors, 0)
		if err != nil {
			t.Fatal(err)
		}
		w := make([]float32, l.P)
		l.InitParams(s.Seed, layout.Range{Hi: l.P}, w)
		if HasInitialParams(s) {
			if w, err = InitialParams(s, l); err != nil {
				t.Fatal(err)
			}
		}
		meta := map[string]string{}
		if err := Describe(rec, meta); err != nil {
			t.Fatal(err)
		}
		b, err := checkpoint.Safetensors(l, w, meta)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, name)
		if err := checkpoint.WriteFile(path, b); err != nil {
			t.Fatal(err)
		}
		return path, w, l
	}
	plain, trained, l := save("plain", "", "")
	for i := range trained {
		trained[i] *= 7 // no seed gives that
	}
	b, err := checkpoint.Safetensors(l, trained, nil)
	if err == nil {
		err = checkpoint.WriteFile(plain, b)
	}
	if err != nil {
		t.Fatal(err)
	}
	linked, w, _ := save("linked", "legendretron", plain)
	if !slices.Equal(w[:l.P], trained) || slices.Max(w[l.P:]) == 0 {
		t.Error("the job does not begin with the model in the file, or not with a link")
	}
	if _, again, _ := save("again", "legendretron", linked); !slices.Equal(again, w) {
		t.Error("the link in the file is not taken")
	}
	c, err := OpenClassifier(linked)
	if err != nil {
		t.Fatal(err)
	}
	task, err := NewTask(objectiveJob(t, "legendretron", "data.name=digits"))
	if err != nil {
		t.Fatal(err)
	}
	_, accuracy, err := task.Evaluate(w)
	if err != nil {
		t.Fatal(err)
	}
	right, class, p := 0, make([]int, task.Test.N), make([]float64, task.Test.N)
	c.Classify(task.Test.X, class, p)
	for i, y := range task.Test.Y {
		if class[i] == int(y) {
			right++
		}
	}
	if got := float64(right) / float64(task.Test.N); got != accuracy {
		t.Errorf("predictions are right in %v, evaluation says %v", got, accuracy)
	}
}
