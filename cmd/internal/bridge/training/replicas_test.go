package training

import (
	"strings"
	"testing"
	"time"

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

func TestDefaultReplicas(t *testing.T) {
	const float32s = `"encoding":"f32",`
	for _, c := range []struct {
		fields, explained string
		listed, train     int
		memory            int64
		failover          time.Duration // 0: the job has one replica
	}{
		{float32s, "each shard has one", 4, 4, 256e9, 3 * time.Second},
		{float32s + `"optimizer":{"rule":"adamw","clip":1},`, "each shard has one", 3, 3, 256e9, 3 * time.Second},
		{float32s + `"timeouts":{"failover":"5s"},`, "each shard has one", 4, 4, 256e9, 5 * time.Second},
		{float32s + `"timeouts":{"replace":"5s"},`, "each shard has one", 4, 4, 256e9, 3 * time.Second},
		{float32s + `"replicas":1,`, "set replicas itself", 4, 4, 256e9, 0},
		{float32s, "fewer than three", 2, 2, 256e9, 0},
		{float32s, "that does not train", 4, 2, 256e9, 0},
		{float32s, "of memory", 4, 4, 24e9, 0},
		{float32s + `"ranks":256,`, "of memory", 4, 4, 256e9, 0}, // Only the workers are too large.
		{"", "send aggregates: 2.0 GB", 4, 4, 256e9, 3 * time.Second},
		{`"bundle":1,"optimizer":{"rule":"adamw","clip":1},`, "send aggregates: 2.0 GB", 3, 3, 256e9, 3 * time.Second},
		{`"round_aggregate":false,`, "add 17 % to a link's traffic", 4, 4, 256e9, 0},
		{float32s + `"optimizer":{"rule":"external"},`, "optimizer's state", 4, 4, 256e9, 0},
		{float32s + `"staleness":1,`, "every push", 4, 4, 256e9, 0},
	} {
		m := Machines{Count: c.train, Processes: 8, Bundle: 8, Ranks: 8 * c.train, Place: Place{Servers: c.listed}}
		servers := fourServers(c.memory)[:c.listed]
		q, spec := largeScript(t, c.fields)
		rec, _ := fitted(servers, m, q, spec)
		rec = servers.withDefaultReplicas(rec, m, q)
		if rec.Spec.HasBackups() != (c.failover > 0) || time.Duration(rec.Spec.Timeouts.Failover) != c.failover {
			t.Errorf("%+v: the job has replicas %d and %+v", c, rec.Spec.Replicas, rec.Spec.Timeouts)
		}
		if text := servers.compile(rec).Explain(); !strings.Contains(text, c.explained) {
			t.Errorf("%+v is explained as\n%s", c, text)
		}
		spec.Ranks = rec.Spec.Ranks
		if e, kept, err := editOf(rec, spec, q.Job); err != nil || len(e.changes)+len(kept) > 0 {
			t.Errorf("%+v: the same script changes %v, and keeps %v: %v", c, e.changes, kept, err)
		}
	}
}

// A job keeps its replicas for life, so it must get those of a full start.
func TestDefaultReplicasCountAbsentMachines(t *testing.T) {
	servers, m := fourServers(256e9)[:2], fourMachines
	m.Servers, m.Absent = 4, 2
	q, spec := largeScript(t, `"encoding":"f32",`)
	rec, _ := fitted(servers, m, q, spec)
	if rec = servers.withDefaultReplicas(rec, m, q); !rec.Spec.HasBackups() || rec.Spec.Ranks != m.Ranks {
		t.Errorf("the job has replicas %d and %d ranks", rec.Spec.Replicas, rec.Spec.Ranks)
	}
}
