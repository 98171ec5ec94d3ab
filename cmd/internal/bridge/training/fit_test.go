package training

import (
	"fmt"
	"slices"
	"testing"

	"tributary/job"
	"tributary/job/plan"
)

var fourMachines = Machines{Count: 4, Processes: 8, Bundle: 8, Ranks: 32}

func fourServers(memory int64) candidates {
	c := make(candidates, 4)
	for i := range c {
		c[i].Name, c[i].Memory = fmt.Sprint("m", i), memory
	}
	return c
}

// largeScript describes a job of 10⁹ bfloat16 parameters with further fields, each of which ends with a comma.
func largeScript(t *testing.T, fields string) (*Description, *job.Spec) {
	t.Helper()
	q := &Description{}
	q.AnyRanks, q.BFloat16 = true, []string{"w"}
	q.Job = []byte(`{` + fields + `"data":{"name":"none"},"workers":8,"rank_state":true,"servers":0,
		"model":{"kind":"tensors","tensors":[{"name":"norm","shape":[64]},{"name":"w","shape":[1000000,1000]}]}}`)
	spec, err := ParseJob(q.Job)
	if err != nil {
		t.Fatal(err)
	}
	return q, spec
}

func fitted(c candidates, m Machines, q *Description, spec *job.Spec) (rec *job.Record, warnings string) {
	warn := func(text string) { warnings += text }
	rec = m.newRecord(spec, q, warn)
	rec.BFloat16 = q.bfloat16In(rec.Tensors)
	rec = c.fit(rec, m, q)
	rec.Servers = len(c)
	return rec, warnings
}

func TestLargeJobFitsLargeServers(t *testing.T) {
	for _, fields := range []string{`"optimizer":{"rule":"adamw"},`, `"optimizer":{"rule":"adamw","clip":1},`, `"optimizer":{"rule":"external"},`} {
		servers := fourServers(256e9)
		servers[0].Memory *= 2
		q, spec := largeScript(t, fields)
		rec, warnings := fitted(servers, fourMachines, q, spec)
		p, err := plan.Compile(rec)
		if err != nil || warnings != "" || servers.countWithRoom(rec) != 4 {
			t.Fatalf("%s the job does not fit: %v %s", fields, err, warnings)
		}
		if budget := rec.Spec.MemoryBudget; budget < 127e9 || budget > 128e9 {
			t.Errorf("%s the budget is %v", fields, budget)
		}
		if push, pull := p.StepBytes(); max(push, pull) > 2.01e9 || p.PreviewNorm != spec.Optimizer.Clip.Norm {
			t.Errorf("%s a step pushes %d bytes and pulls %d, with previews up to a norm of %v", fields, push, pull, p.PreviewNorm)
		}
		if err := p.Worker().CheckStateLen(12e9 / 32); err != nil {
			t.Errorf("%s %v", fields, err)
		}
		q, spec = largeScript(t, fields+`"ranks":4,"bundle":1,`)
		if four, _ := fitted(servers, fourMachines, q, spec); p.Window != servers.compile(four).Window {
			t.Errorf("%s four bundles have the window %d, and four ranks %d", fields, p.Window, servers.compile(four).Window)
		}
	}
}

func TestSmallBudgetPullsFloat32(t *testing.T) {
	q, spec := largeScript(t, `"optimizer":{"rule":"adamw","clip":1},"memory_budget":"2GiB",`)
	rec, _ := fitted(fourServers(256e9), fourMachines, q, spec)
	p, err := plan.Compile(rec)
	if err != nil {
		t.Fatal(err)
	}
	if rec.Spec.MemoryBudget != 2<<30 || p.Native.Pulls || !p.Native.Pushes {
		t.Errorf("the budget is %v, and the encoding %+v", rec.Spec.MemoryBudget, p.Native)
	}
}

func TestDefaultsCostNoServer(t *testing.T) {
	q, spec := largeScript(t, `"optimizer":{"rule":"adamw"},`)
	need, _ := fourServers(0).compile(fourMachines.newRecord(spec, q, nil)).Processes()
	servers := fourServers(need)
	if rec, _ := fitted(servers, fourMachines, q, spec); servers.countWithRoom(rec) != 4 || rec.Spec.Encoding.Push != job.Native {
		t.Errorf("%d servers have room, and the encoding is %v", servers.countWithRoom(rec), rec.Spec.Encoding)
	}
}

func TestJobsThatStayFloat32(t *testing.T) {
	for name, c := range map[string]struct {
		fields string
		change func(candidates, *Machines, *Description)
	}{
		"named":         {fields: `"encoding":"f32",`},
		"named by path": {fields: `"encoding.pull":"f32",`},
		"estimated":     {fields: `"estimate":"directions",`},
		"own point":     {fields: `"optimizer":{"rule":"sam","hyper":{"sync_perturbation":false}},`},
		"float32":       {change: func(_ candidates, _ *Machines, q *Description) { q.BFloat16 = nil }},
		"DiLoCo":        {change: func(_ candidates, _ *Machines, q *Description) { q.OuterSteps = true }},
		"one machine":   {change: func(_ candidates, m *Machines, _ *Description) { m.Count = 1 }},
	} {
		servers, m := fourServers(256e9), fourMachines
		q, spec := largeScript(t, c.fields)
		if c.change != nil {
			c.change(servers, &m, q)
		}
		rec, warnings := fitted(servers, m, q, spec)
		if rec.Spec.Encoding.IsNative() || warnings != "" {
			t.Errorf("%s: the encoding is %v, with the warnings %q", name, rec.Spec.Encoding, warnings)
		}
	}
}

func TestRestartKeepsOrChangesFittedDefaults(t *testing.T) {
	for _, m := range []Machines{{}, {Count: 4, Processes: 8, Bundle: 24, Batches: 3, Ranks: 96}} {
		q, spec := largeScript(t, "")
		rec, _ := fitted(fourServers(256e9), m, q, spec)
		other := map[bool]string{true: "f32", false: "native"}[m.Count > 0]
		for fields, want := range map[string][]string{"": nil, `"memory_budget":"2GiB",`: {"memory_budget"}, `"encoding":"` + other + `",`: {"encoding"}} {
			q, spec := largeScript(t, fields)
			spec, _ = inheritRanks(spec, rec.Spec, q)
			e, kept, err := editOf(rec, spec, q.Job)
			var got []string
			for _, c := range e.changes {
				got = append(got, c.Path())
			}
			if err != nil || len(kept) > 0 || !slices.Equal(got, want) || q.addTypes(e, rec).retypes {
				t.Errorf("%d machines, %s the script changes %v and keeps %v: %v", m.Count, fields, got, kept, err)
			}
		}
	}
}

func TestWhichJobsRoundTheirAggregate(t *testing.T) {
	for _, c := range []struct {
		fields           string
		machines, bundle int
		want             bool
	}{
		{"", 4, 8, true}, {"", 2, 8, true}, {"", 3, 1, true}, {"", 2, 1, false},
		{`"replicas":1,`, 3, 1, true}, {`"replicas":2,`, 2, 1, false},
		{`"encoding":"native",`, 4, 8, true}, {`"encoding":"native",`, 1, 8, false}, {`"encoding":"bf16",`, 4, 8, false},
		{`"round_aggregate":false,`, 4, 8, false}, {`"round_aggregate":true,`, 2, 1, true},
		{`"optimizer":{"rule":"external"},`, 4, 8, false},
	} {
		for _, memory := range []int64{0, 8e9, 256e9} {
			m := Machines{Count: c.machines, Processes: c.bundle, Bundle: c.bundle, Ranks: c.machines * c.bundle}
			servers := fourServers(memory)
			q, spec := largeScript(t, c.fields)
			rec, warnings := fitted(servers, m, q, spec)
			if got := rec.Spec.RoundAggregate; got != c.want || warnings != "" {
				t.Errorf("%+v with %d bytes: got %t, with the warnings %q", c, memory, got, warnings)
			}
		}
	}
}

func TestRestartKeepsOrEndsTheRounding(t *testing.T) {
	q, spec := largeScript(t, "")
	servers := fourServers(256e9)
	rec, _ := fitted(servers, fourMachines, q, spec)
	for fields, want := range map[string]bool{"": true, `"replicas":1,`: true, `"round_aggregate":false,`: false, `"encoding":"f32",`: false} {
		q, spec := largeScript(t, fields)
		spec, _ = inheritRanks(spec, rec.Spec, q)
		e, _, err := editOf(rec, spec, q.Job)
		if err != nil {
			t.Fatal(err)
		}
		amended, err := rec.Amend(rec.Spec.With(e.changes))
		if err != nil {
			t.Fatal(err)
		}
		if p := servers.compile(amended); p == nil || p.Native.Aggregates != want {
			t.Errorf("%s the job does not compile, or its rounding is not %t", fields, want)
		}
	}
}

func TestBundleParts(t *testing.T) {
	for _, c := range []struct{ machines, processes, batches, want int }{
		{4, 8, 3, 3}, {4, 1, 24, 3}, {4, 8, 4, 2}, {4, 8, 5, 5}, {8, 8, 6, 6},
		{4, 8, 1, 1}, {4, 1, 3, 1}, {4, 1, 5, 1}, {2, 8, 3, 1},
	} {
		m := Machines{Count: c.machines, Processes: c.processes, Batches: c.batches, Bundle: c.processes * c.batches}
		if got := m.bundleParts(); got != c.want {
			t.Errorf("%+v: got %d parts", c, got)
		}
	}
}
