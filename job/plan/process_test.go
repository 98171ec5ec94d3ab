package plan

import (
	"strings"
	"testing"

	"tributary/job"
	"tributary/layout"
)

// A model of GPT-2's size fits into 22 bytes per parameter, also with clipping and 8 ranks, and explain says that
// training then waits for the disk.
func TestCapacity(t *testing.T) {
	const params = 124_000_000
	for _, ranks := range []int{1, 8} {
		p := compile(t, tensorsJob(func(s *job.Spec) {
			s.Model.Tensors = []layout.Tensor{{Name: "w", Shape: []int{params}}}
			s.Optimizer.Rule, s.Workers, s.Ranks, s.Optimizer.Clip.Norm = "adamw", 1, ranks, float64(ranks/8)
		}))
		if peak, _ := p.ServerPeak(22*params, true); peak > 22*params || !strings.Contains(p.ExplainCapacity(22*params), "training waits for the disk") {
			t.Errorf("%d ranks: %d bytes: %s", ranks, peak, p.ExplainCapacity(22*params))
		}
		if _, buffer := p.ServerPeak(0, false); buffer != 12*params || !strings.Contains(p.ExplainCapacity(100*params), "training continues") {
			t.Errorf("%d ranks, with memory to spare: a buffer of %d bytes: %s", ranks, buffer, p.ExplainCapacity(100*params))
		}
	}
}

// A worker keeps 8 GB of versions of 10⁹ parameters, and shares only those that the server on its host holds.
func TestExplainNamesWhatOneServerShares(t *testing.T) {
	for _, c := range []struct {
		servers, replicas int
		want              string
	}{{1, 1, "8.0 GB"}, {4, 1, "2.0 GB"}, {4, 2, "4.0 GB"}} {
		p := compile(t, tensorsJob(func(s *job.Spec) {
			s.Model.Tensors = []layout.Tensor{{Name: "w", Shape: []int{1_000_000, 1000}}}
			s.Workers, s.Ranks, s.Servers, s.Replicas, s.MemoryBudget = 1, 1, c.servers, c.replicas, 1<<40
		}))
		if text := p.Explain(); !strings.Contains(text, "shares "+c.want+" of it") {
			t.Errorf("%d servers with %d replicas: want %s shared:\n%s", c.servers, c.replicas, c.want, text)
		}
	}
}
