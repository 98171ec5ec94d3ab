package plan

import (
	"fmt"
	"time"

	"tributary/internal/research/estimate"
	"tributary/job"
)

// perSecond is roughly how many parameter-example products one core computes per second.
const perSecond = 2e9

// longest is the longest estimated run time that is accepted for a job that estimates gradients from losses.
const longest = 7 * 24 * time.Hour

// losses returns how many loss evaluations a rank needs per step with the gradient estimator e, and the job's
// approximate total time if each rank has its own core.
func (p *Pipeline) losses(e *estimate.Method) (n int, all time.Duration) {
	n = e.Losses(p.Layout.P, p.Ranks)
	seconds := float64(n) * float64(p.Steps) * float64(p.Layout.P) * float64(p.Spec.Batch) / perSecond
	return n, time.Duration(min(seconds, 1e9) * float64(time.Second)).Round(time.Second)
}

// checkEstimate returns an error if the job's gradient estimator would need more than a week for its loss evaluations.
func (p *Pipeline) checkEstimate() error {
	e := p.Spec.Estimator()
	if e == nil || p.Spec.OwnWorkers() || p.Spec.IsFederated() {
		return nil
	}
	if n, all := p.losses(e); all > longest {
		return job.Problems{{Path: "estimate.rule", Text: fmt.Sprintf("%s takes %d losses of %d examples in each of %d steps, with %d parameters and %d ranks: about %.0f hours; want more ranks, a smaller model, or estimate: directions",
			e.Name, n, p.Spec.Batch, p.Steps, p.Layout.P, p.Ranks, all.Hours())}}
	}
	return nil
}

// estimate describes the gradient estimator e and its cost, for [Pipeline.Explain].
func (p *Pipeline) estimate(e *estimate.Method) string {
	d, _ := estimate.Lookup(e.Name)
	s := e.Name + ": " + d.Doc
	if p.Spec.OwnWorkers() || p.Spec.IsFederated() {
		return s
	}
	n, all := p.losses(e)
	s += fmt.Sprintf("; a rank takes %d losses of %d examples in a step, all ranks of the same ones", n, p.Spec.Batch)
	if all >= time.Minute {
		s += fmt.Sprintf(": about %v for the job if each has a core", all.Round(time.Minute))
	}
	return s
}
