package ctl

import (
	"strings"
	"testing"

	"tributary/cmd/internal/frontend/follow"
	"tributary/job"
)

// The recommended worker can serve the job.
func TestWorkersOf(t *testing.T) {
	for kind, want := range map[string]string{"mlp": "tributary worker run --job j", "tensors": "for PyTorch, its script"} {
		s := job.Default()
		s.Name, s.Model.Kind = "j", kind
		if got := (&follow.ClusterFlags{}).WorkersHint(job.NewRecord(s, nil)); !strings.Contains(got, want) || strings.Contains(got, "worker run") != (kind == "mlp") {
			t.Errorf("workers for a model of kind %s: %s", kind, got)
		}
	}
}
