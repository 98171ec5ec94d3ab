package plan

import (
	"strings"
	"testing"

	"tributary/internal/core/aggregate"
	"tributary/job"
)

// Primaries stream aggregates only where that is possible and saves traffic. Otherwise explain says why they do not.
func TestStreamsAggregates(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*job.Spec)
		not    string
	}{
		"dense":           {func(*job.Spec) {}, ""},
		"clipped":         {func(s *job.Spec) { s.Optimizer.Clip.Norm = 1 }, ""},
		"external":        {func(s *job.Spec) { s.Optimizer.Rule = "external" }, ""},
		"two bundles":     {func(s *job.Spec) { s.Bundle = 2 }, ""},
		"bf16":            {func(s *job.Spec) { s.Encoding.Push = job.BF16 }, ""},
		"median":          {func(s *job.Spec) { s.Aggregate = aggregate.Config{Rule: "median"} }, ""},
		"one bundle":      {func(s *job.Spec) { s.Bundle = 4 }, "no larger"},
		"int8":            {func(s *job.Spec) { s.Encoding.Push, s.Ranks = job.Int8, 3 }, "no larger"},
		"sparse":          {func(s *job.Spec) { s.Optimizer.Rule = "sgd" }, "row-sparse"},
		"stale":           {func(s *job.Spec) { s.Staleness, s.Pinned = 1, true }, "every rank"},
		"by decision":     {func(s *job.Spec) { s.OnLoss = job.Shrink }, "every rank"},
		"rule with state": {func(s *job.Spec) { s.Aggregate = aggregate.Config{Rule: "centered_clipping", Clip: 10} }, "aggregation"},
	} {
		p := compile(t, tensorsJob(func(s *job.Spec) {
			s.Replicas, s.Servers, s.Ranks, s.Optimizer.Rule = 2, 3, 4, "adamw"
			c.change(s)
		}))
		_, why, _ := strings.Cut(p.Explain(), "no aggregates: ")
		why, _, _ = strings.Cut(why, "\n")
		if streams := p.Plan().StreamAggregates; streams != (c.not == "") || streams != (why == "") || !strings.Contains(why, c.not) {
			t.Errorf("%s: streams aggregates: %v, and explain says %q, want %q", name, streams, why, c.not)
		}
	}
}
