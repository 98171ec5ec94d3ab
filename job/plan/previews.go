package plan

import (
	"fmt"

	"tributary/internal/core/protocol"
	"tributary/job"
)

// planPreviews gives a job that clips the norm of its gradient previews, or records why it has none.
func (p *Pipeline) planPreviews(r *job.Record) {
	norm := p.Spec.Optimizer.Clip.Norm
	if norm == 0 {
		return
	}
	with := *p
	with.PreviewNorm = norm
	memory, rule := with.memoryOf(), p.Rule.Spec()
	switch {
	case len(rule.Phases) > 1 || len(rule.Phases[0].Passes) != 2 || rule.NeedsLoss:
		p.noPreviews = "the update needs more than the gradient's norm"
	case !p.CanPreaggregate():
		p.noPreviews = "no chunk can be aggregated before the step commits"
	case p.Staleness > 0 || rule.History() > 0:
		p.noPreviews = "workers compute on older parameters"
	case len(p.Tables()) > 0:
		p.noPreviews = "the job has embedding tables"
	case !p.Preaggregate && !r.PreviewMemory:
		p.noPreviews = "the job was submitted by an earlier release, without memory for them"
	case memory.Sum() > int64(p.Spec.MemoryBudget):
		p.noPreviews = fmt.Sprintf("with them a server needs %v, which exceeds memory_budget", job.Bytes(memory.Sum()))
	default:
		p.PreviewNorm = norm
	}
}

// explainPreviews returns a further line about how steps commit, or "" if the job does not clip its gradient's norm.
func (p *Pipeline) explainPreviews() string {
	switch {
	case p.PreviewNorm > 0:
		return fmt.Sprintf("\npreviews: after %d unclipped steps, workers with a direct TCP connection get the probable parameters before the norm is known",
			protocol.PreviewAfter)
	case p.noPreviews != "":
		return "\nno previews: " + p.noPreviews
	}
	return ""
}
