package worker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/client"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// learned trains a job and saves its model with what the next task needs.
func learned(t *testing.T, s *job.Spec) string {
	t.Helper()
	task, err := NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	rec, err := task.Record()
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	l, params, err := WithContinualState(rec, l, plain(t, s))
	if err != nil {
		t.Fatal(err)
	}
	b, err := checkpoint.Safetensors(l, params, nil)
	path := filepath.Join(t.TempDir(), "model.safetensors")
	if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// A model that learns five digits and then the others has lost the first, unless it keeps to
// the past that its file tells.
func TestPast(t *testing.T) {
	tier.Long(t)
	sets := []string{"steps=150", "chunk=0", "optimizer.hyper={lr: 0.03, weight_decay: 0}", "optimizer.schedule.kind=cosine"}
	accuracy := func(s *job.Spec) float64 {
		task, err := NewTask(s)
		if err != nil {
			t.Fatal(err)
		}
		_, accuracy, err := task.Evaluate(plain(t, s))
		if err != nil {
			t.Fatal(err)
		}
		return accuracy
	}
	for _, c := range []struct {
		name, hyper string
		gain        float64 // share of right answers, against going on without a past
	}{{"aqc", "{lambda: 10}", 0.25}, {"aqc", "{lambda: 1e4, curvature: diagonal}", 0.1}, {"neural_consolidation", "{}", -0.1}} {
		t.Run(c.name+c.hyper, func(t *testing.T) {
			t.Parallel()
			with := func(more ...string) *job.Spec {
				return objectiveJob(t, c.name, append(append(sets[:len(sets):len(sets)], "objective.hyper="+c.hyper), more...)...)
			}
			file := learned(t, with("data.only=[0, 1, 2, 3, 4]"))
			kept, lost := accuracy(with("data.only=[5, 6, 7, 8, 9]", "objective.past="+file)), accuracy(with("data.only=[5, 6, 7, 8, 9]", "model.init="+file))
			if t.Logf("accuracy %v, without a past %v", kept, lost); !(kept >= lost+c.gain) || kept == lost {
				t.Errorf("accuracy %v, without a past %v", kept, lost)
			}
		})
	}
}

// A file that does not have what the objective needs is refused with names and shapes, and
// so is another one than the job was submitted with.
func TestOtherPast(t *testing.T) {
	full := learned(t, objectiveJob(t, "aqc", "steps=1"))
	s := objectiveJob(t, "aqc", "objective.hyper.curvature=diagonal", "objective.past="+full)
	if _, err := NewTask(s); err == nil || !strings.Contains(err.Error(), `objective.past: bad safetensors file`) || !strings.Contains(err.Error(), `tensor "past.curvature" is F32 of shape [650 650], want F32 of [1 650]`) {
		t.Errorf("another form: %v", err)
	}
	s = objectiveJob(t, "aqc", "model={kind: mlp, hidden: [128]}")
	if _, err := NewTask(s); err == nil || !strings.Contains(err.Error(), "for 9610 parameters, want up to 16777216") {
		t.Errorf("a large model: %v", err)
	}
	of := func(file string) *job.Record {
		rec, err := NewRecord(objectiveJob(t, "aqc", "objective.past="+file))
		if err != nil {
			t.Fatal(err)
		}
		return rec
	}
	other := learned(t, objectiveJob(t, "aqc", "steps=2"))
	if err := of(full).SameData(of(other).Data); !errors.Is(err, job.ErrOtherData) || !strings.Contains(err.Error(), "objective.past: "+full) {
		t.Errorf("another file: %v", err)
	}
}

// Ranks that do not take the objective take cross-entropy.
func TestSomeRanks(t *testing.T) {
	some, all, none := objectiveJob(t, "ldr", "ranks=3", "objective.ranks=[1]"), objectiveJob(t, "ldr", "ranks=3"), objectiveJob(t, "", "ranks=3")
	push := func(s *job.Spec, rank int) []float32 {
		_, plan, c := supervisedOf(t, s)
		return c.contribution(&client.Work{Update: 1, Params: draw(1, plan.Layout.P), Roles: []optim.Role{optim.Grad}}, rank).Grad
	}
	for rank, want := range []*job.Spec{none, all, none} {
		sameVector(t, push(some, rank), push(want, rank))
	}
}
