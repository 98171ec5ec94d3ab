package training

import (
	"strings"
	"testing"

	"tributary/job"
)

// describing returns a script's request with the given further fields of the job, and the job that it describes.
func describing(t *testing.T, fields string) (*Description, *job.Spec) {
	t.Helper()
	q := &Description{}
	q.Job = []byte(`{"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[20000]}]},"ranks":3` + fields + "}")
	spec, err := ParseJob(q.Job)
	if err != nil {
		t.Fatal(err)
	}
	return q, spec
}

func TestReplicasOfTheLauncher(t *testing.T) {
	for _, c := range []struct {
		flag            int
		fields, warning string
		backups         bool
	}{
		{0, "", "", false},
		{1, "", "", false},
		{2, "", "", true},
		{0, `,"replicas":2`, "", true},
		{2, `,"replicas":1`, "only if the script sets none", false},
		{1, `,"replicas":2`, "only if the script sets none", true},
	} {
		o := &Options{Replicas: c.flag}
		q, spec := describing(t, c.fields)
		created := o.withReplicas(spec, q)
		warning := o.unusedReplicas(created, q)
		if created.HasBackups() != c.backups || !strings.Contains(warning, c.warning) || c.warning == "" && warning != "" {
			t.Errorf("%+v: the job has replicas %d, and the warning is %q", c, created.Replicas, warning)
		}
	}
}

// The flag changes no job that exists. The script that has created a job with the flag joins it without one, and can
// change the number.
func TestExistingJobKeepsItsReplicas(t *testing.T) {
	o := &Options{Replicas: 2}
	q, spec := describing(t, "")
	if warning := o.unusedReplicas(spec, q); !strings.Contains(warning, "keeps replicas=1") {
		t.Errorf("the warning for a job without replicas is %q", warning)
	}
	for _, m := range []Machines{{}, {Count: 3, Processes: 1, Bundle: 1, Ranks: 3}} {
		rec := m.newRecord(o.withReplicas(spec, q), q, func(string) {})
		for fields, want := range map[string]int{"": 2, `,"replicas":2`: 2, `,"replicas":1`: 1} {
			later, described := describing(t, fields)
			e, kept, err := editOf(rec, described, later.Job)
			if got := rec.Spec.With(e.changes).Replicas; err != nil || len(kept) > 0 || got != want {
				t.Errorf("%d machines, %q: the job has replicas %d, want %d (%v, %v)", m.Count, fields, got, want, kept, err)
			}
		}
	}
}
