package training

import (
	"testing"

	"tributary/job"
)

// Earlier releases saved a job with registered clients every ten rounds.
func TestStoredStudyKeepsItsCheckpointInterval(t *testing.T) {
	describe := func(checkpoint string) (*job.Spec, []byte) {
		named := []byte(`{"data": {"name": "local"}, "federated": {"clients": 3}, "checkpoint": ` + checkpoint +
			`, "model": {"kind": "tensors", "tensors": [{"name": "w", "shape": [2]}]}}`)
		spec, err := ParseJob(named)
		if err != nil {
			t.Fatal(err)
		}
		return job.NewRecord(spec, nil).Spec, named
	}
	began, _ := describe(`{"keep": 3, "every": 10}`)
	amended, _ := describe(`{"keep": 3, "every": 5}`)
	for _, rec := range []*job.Record{{Spec: began, Defaults: job.FixedDefaults}, {Spec: amended, Began: began, Defaults: job.FixedDefaults}} {
		for checkpoint, changes := range map[string]int{`{"keep": 3}`: 0, `{"keep": 3, "every": 1}`: 1} {
			spec, named := describe(checkpoint)
			e, _, err := editOf(rec, (&Description{Job: named}).withFormerDefaults(spec, rec), named)
			if err != nil || len(e.changes) != changes {
				t.Errorf("%s after an interval of %d: changes %v, %v", checkpoint, rec.Spec.Checkpoint.Every, e.changes, err)
			}
		}
	}
}
