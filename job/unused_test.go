package job

import "testing"

// A stored job must keep its results, and its job file must still describe it.
func TestOnlyNewJobsSkipUnusedTensors(t *testing.T) {
	spec := Default()
	spec.Model.Kind = "tensors"
	fresh := NewRecord(spec, nil)
	stored := *fresh
	stored.SkipsUnused = false
	if !fresh.SkipsUnused || !stored.Same(fresh) || stored.WithFormerDefaults(fresh).SkipsUnused {
		t.Errorf("a new job skips them: %v; it is the same as the stored one: %v", fresh.SkipsUnused, stored.Same(fresh))
	}
}
