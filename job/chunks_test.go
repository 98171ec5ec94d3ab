package job

import (
	"encoding/json"
	"testing"

	"tributary/layout"
)

// New jobs name the length of their chunks, so that every program cuts their model alike;
// jobs from before that keep the one that follows from zero.
func TestChunksOfJobs(t *testing.T) {
	model := []layout.Tensor{{Name: "w", Shape: []int{1 << 20}}}
	for name, c := range map[string]struct {
		change func(s *Spec)
		want   int
	}{
		"new":                  {func(*Spec) {}, 1 << 16},
		"that names a length":  {func(s *Spec) { s.Chunk = 1000 }, 1000},
		"that names a number":  {func(s *Spec) { s.Chunks = 64 }, 1 << 14},
		"stored by adb19cc":    {func(s *Spec) { s.Chunks = 0 }, 0},
		"made anew from there": {func(s *Spec) { *s = *NewRecord(s, model).Spec }, 1 << 16},
	} {
		s := Default()
		c.change(s)
		if got := NewRecord(s, model).Spec.Chunk; got != c.want {
			t.Errorf("a job %s has chunks of %d, want %d", name, got, c.want)
		}
	}
	var stored Spec
	if err := json.Unmarshal([]byte(`{"name":"x","chunk":0}`), &stored); err != nil || NewRecord(&stored, model).Spec.Chunk != 0 {
		t.Errorf("a stored job is cut anew: %+v, %v", stored, err)
	}
}

// A job file describes the job that an earlier version made of it.
func TestStoredJobKeepsItsChunks(t *testing.T) {
	model := []layout.Tensor{{Name: "w", Shape: []int{1 << 20}}}
	made := func(chunk, chunks int) *Record {
		s := Default()
		s.Chunk, s.Chunks = chunk, chunks
		return NewRecord(s, model)
	}
	for _, c := range []struct {
		name     string
		old, now *Record
		same     bool
	}{
		{"neither says how", made(0, 0), made(0, 16), true},
		{"both of this version", made(0, 16), made(0, 16), true},
		{"both say the same length", made(1000, 0), made(1000, 16), true},
		{"the old one says it", made(1000, 0), made(0, 16), false},
		{"the new one says a length", made(0, 0), made(1000, 16), false},
		{"the new one says a number", made(0, 0), made(0, 8), false},
	} {
		c.old.Defaults = FirstDefaults
		if got := c.now.WithFormerDefaults(c.old).Same(c.old); got != c.same {
			t.Errorf("%s: the same job %v, want %v", c.name, got, c.same)
		}
	}
	if made(0, 16).Same(made(0, 0)) {
		t.Error("a checkpoint would be read with other chunks")
	}
}
