package training

import (
	"strings"
	"testing"
	"time"
)

func TestChunksOfMachinesKeepTheirBytes(t *testing.T) {
	const model = `{"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[2000000]},{"name":"b","shape":[9]}]}}`
	for narrow, want := range map[string]int{"w": 32 << 10, "b": 16 << 10} {
		q := &Description{BFloat16: []string{narrow}}
		q.Job = []byte(model)
		spec, err := ParseJob(q.Job)
		if err != nil {
			t.Fatal(err)
		}
		if got := (Machines{Count: 4, Processes: 1}).newRecord(spec, q, func(string) {}).Spec.Chunk; got != want {
			t.Errorf("with %s in bfloat16, chunks have %d values, want %d", narrow, got, want)
		}
	}
}

func TestNewJobOfMachines(t *testing.T) {
	const model = `{"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[2000000]}]},"workers":2,`
	for _, c := range []struct {
		fields, warning string
		ranks, bundle   int
	}{
		{`"ranks":12`, "", 12, 4},
		{`"timeouts":{"worker":"9s"},"checkpoint":{"keep":3}`, "", 12, 4},
		{`"checkpoint":{"every":100}`, "", 12, 4},
		{`"ranks":12,"bundle":2`, "", 12, 2},
		{`"ranks":6`, "do not divide the job's 6 ranks", 6, 0},
		{`"ranks":12,"staleness":-1`, "staleness -1", 12, 0},
	} {
		q := &Description{}
		q.Job = []byte(model + c.fields + "}")
		q.AnyRanks = !q.names("ranks")
		spec, err := ParseJob(q.Job)
		if err != nil {
			t.Fatal(err)
		}
		var warning string
		m := Machines{Count: 3, Processes: 2, Bundle: 4, Ranks: 12}
		rec := m.newRecord(spec, q, func(s string) { warning = s })
		warning += m.whyNotShared(rec.Spec)
		if shared := warning == ""; shared != (rec.Spec.Workers == m.Count) {
			t.Errorf("%s: %d workers, and the warning is %q", c.fields, rec.Spec.Workers, warning)
		}
		if s := rec.Spec; s.Ranks != c.ranks || s.Bundle != c.bundle || s.Validate() != nil {
			t.Errorf("%s: %d ranks in bundles of %d, %v", c.fields, s.Ranks, s.Bundle, s.Validate())
		}
		if got := time.Duration(rec.Spec.Timeouts.Step); got != 30*time.Minute {
			t.Errorf("%s: timeouts.step is %v", c.fields, got)
		}
		if want := 16 << 10; rec.Spec.Chunk != want {
			t.Errorf("%s: chunks of %d, want %d", c.fields, rec.Spec.Chunk, want)
		}
		if !strings.Contains(warning, c.warning) || c.warning == "" && warning != "" {
			t.Errorf("%s: the warning is %q, want %q", c.fields, warning, c.warning)
		}
		if timed := rec.Spec.Checkpoint.After > 0; timed == q.names("checkpoint", "every") {
			t.Errorf("%s: checkpoint.after is %v", c.fields, rec.Spec.Checkpoint.After)
		}
		if want := !q.names("checkpoint") && !q.names("staleness"); rec.Spec.Checkpoint.Extra != want {
			t.Errorf("%s: checkpoint.extra is not %v", c.fields, want)
		}
		if spec, err = inheritRanks(spec, rec.Spec, q); err != nil {
			t.Fatal(err)
		}
		if e, kept, err := editOf(rec, spec, q.Job); err != nil || len(e.changes)+len(kept) > 0 {
			t.Errorf("%s: the script differs from its own job: %v, %v, %v", c.fields, e.changes, kept, err)
		}
	}
}

func TestJobsWithoutTimedCheckpointsSaySo(t *testing.T) {
	const model = `{"data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[20000]}]},`
	for fields, want := range map[string]string{
		`"ranks":2`:                  "",
		`"encoding":{"push":"topk"}`: "every 100 steps",
		`"encoding":{"push":"sign"}`: "every 100 steps",
		`"diloco":{"fragments":2}`:   "every 10 rounds",
		`"encoding":{"push":"sign"},"checkpoint":{"every":100}`: "",
	} {
		q := &Description{}
		q.Job = []byte(model + fields + "}")
		spec, err := ParseJob(q.Job)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		Machines{}.warnOfUntimedCheckpoints(spec, q, func(s string) { t.Errorf("%s without --machines: %s", fields, s) })
		Machines{Count: 2}.warnOfUntimedCheckpoints(spec, q, func(s string) { got = s })
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: the warning is %q, want %q", fields, got, want)
		}
	}
}
