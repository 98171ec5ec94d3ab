package plan

import (
	"strings"
	"testing"

	"tributary/job"
)

func TestWhichJobsHavePreviews(t *testing.T) {
	compiled := func(change func(*job.Record)) *Pipeline {
		r := job.NewRecord(tensorsJob(func(s *job.Spec) { s.Optimizer.Clip.Norm, s.Window = 1, 64 }), nil)
		change(r)
		p, err := Compile(r)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	stored := func(r *job.Record) { r.PreviewMemory = false }
	without := compiled(stored).Memory
	for _, c := range []struct {
		says   string
		change func(*job.Record)
	}{
		{"after 3 unclipped steps", func(*job.Record) {}},
		{"after 3 unclipped steps", func(r *job.Record) { stored(r); r.Spec.Ranks, r.Spec.Window = 16, 1 }},
		{"earlier release", stored},
		{"exceeds memory_budget", func(r *job.Record) { r.Spec.MemoryBudget = job.Bytes(without.Sum()) }},
		{"more than the gradient's norm", func(r *job.Record) { r.Spec.Optimizer.Rule = "lamb" }},
		{"more than the gradient's norm", func(r *job.Record) { r.Spec.Optimizer.Clip.TensorNorm = 1 }},
		{"before the step commits", func(r *job.Record) { r.Spec.Recompute = false }},
		{"older parameters", func(r *job.Record) { r.Spec.Staleness, r.Spec.Pinned = 1, true }},
	} {
		p, has := compiled(c.change), strings.HasPrefix(c.says, "after")
		if !strings.Contains(p.closing(), c.says) || has != (p.PreviewNorm == 1) || has && p.Memory.Aggregate == 0 {
			t.Errorf("want %q: the bound is %v, the memory %v, and explain says %q", c.says, p.PreviewNorm, &p.Memory, p.closing())
		}
	}
}
