package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/client"
	"tributary/internal/core/watch"
	"tributary/job/jobfile"
	"tributary/layout"
)

// The rows of a job that halted with full tables survive the loss of the store, and the job continues on other shards.
func TestTablesSurviveLostStore(t *testing.T) {
	t.Parallel()
	initial, exported := filepath.Join(t.TempDir(), "initial.safetensors"), filepath.Join(t.TempDir(), "ads.safetensors")
	l, _ := layout.New([]layout.Tensor{{Name: "w", Shape: []int{3}}}, 0)
	b, err := checkpoint.Safetensors(l, []float32{1, 2, 3}, nil)
	closed(t, errors.Join(err, os.WriteFile(initial, b, 0o600)))
	s, err := jobfile.Parse(fmt.Appendf(nil, smallTables, initial))
	closed(t, err)
	r := newRig(t, s)
	train := func(want error) {
		t.Helper()
		w, work := r.joins("ads")
		defer w.Close()
		if _, err := pushRows(t, w, work, 9); !errors.Is(err, want) {
			t.Fatalf("the worker ended with %v, want %v", err, want)
		}
	}
	train(client.ErrHalted)
	r.loseStore()
	r.orphaned(1)
	r.ps(0, "stays stopped", "restore", "--yes")
	r.ps(0, "resumes", "resume", "ads", "--set", "embedding_memory=1MiB", "--shards", "2")
	train(client.ErrDone)
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished })
	r.ps(0, "digest", "model", "ads", "-o", exported)
	file, err := os.ReadFile(exported)
	closed(t, err)
	checkTablesFile(t, file, 8)
}
