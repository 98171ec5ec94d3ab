package worker

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/job"
	"tributary/layout"
)

// frozenFile is a model file of a softmax regression on the digits.
func frozenFile(t *testing.T, seed uint64) string {
	s := job.Default()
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
	params := make([]float32, l.P)
	l.InitParams(seed, layout.Range{Hi: l.P}, params)
	b, err := checkpoint.Safetensors(l, params, nil)
	file := filepath.Join(t.TempDir(), "model.safetensors")
	if err = errors.Join(err, os.WriteFile(file, b, 0o600)); err != nil {
		t.Fatal(err)
	}
	return file
}

// The model of a job with adapters is that of a job without, with other parameters: what
// the task measures is what people get from the file, and can train on.
func TestWholeModelOfAdapters(t *testing.T) {
	s := job.Default()
	s.Model.Adapters = job.Adapters{Rank: 2, From: frozenFile(t, 1)}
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
	params := make([]float32, l.P)
	for i := range params {
		params[i] = float32(i%7-3) / 10
	}
	whole, merged, err := MergeAdapters(rec, l, params)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := NewTask(job.Default())
	if err != nil {
		t.Fatal(err)
	}
	loss, accuracy, _ := task.Evaluate(params)
	if l, a, err := plain.Evaluate(merged); err != nil || l != loss || a != accuracy {
		t.Errorf("merged: loss %v, accuracy %v, %v; with adapters %v and %v", l, a, err, loss, accuracy)
	}
	meta := map[string]string{}
	if err := Describe(rec, meta); err != nil {
		t.Fatal(err)
	}
	b, err := checkpoint.Safetensors(whole, merged, meta)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "merged.safetensors")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err := OpenClassifier(file); err != nil || !slices.Equal(c.params, merged) {
		t.Errorf("the merged model cannot be opened: %v", err)
	}
}

// Adapters for other weights of the same shapes are told apart by their digest.
func TestAdaptersOfAnotherModel(t *testing.T) {
	s := job.Default()
	s.Model.Adapters = job.Adapters{Rank: 2, From: frozenFile(t, 1)}
	rec, err := NewRecord(s)
	if err != nil {
		t.Fatal(err)
	}
	other := *s
	other.Model.Adapters.From = frozenFile(t, 2)
	here, err := NewRecord(&other)
	if err != nil {
		t.Fatal(err)
	}
	if err := rec.SameData(here.Data); !errors.Is(err, job.ErrOtherData) || !strings.Contains(err.Error(), "model.adapters.from") || !strings.Contains(err.Error(), "copy that file here") {
		t.Errorf("another frozen model: %v", err)
	}
	if err := rec.SameData(rec.Data); err != nil {
		t.Error(err)
	}
	l, err := layout.New(rec.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	rec.Spec = &other
	if _, _, err := MergeAdapters(rec, l, make([]float32, l.P)); !errors.Is(err, job.ErrOtherData) {
		t.Errorf("merged into another model: %v", err)
	}
}
