package plan

import (
	"slices"

	"tributary/internal/base/packed"
	"tributary/optim"
)

// packing returns the format in which a worker can share vectors with its scripts, or nil if they stay float32. Only
// jobs in which the worker merely passes on one gradient for each update have such a format.
func (p *Pipeline) packing() *packed.Format {
	if !p.Native.Pushes || !p.Native.Pulls || p.NullBad || p.Spec.WhyNoBundle(1) != "" || p.Spec.Estimator() != nil {
		return nil
	}
	rule := p.Rule.Spec()
	oneGradient := len(rule.Phases) == 1 && slices.Equal(rule.AllRoles(), []optim.Role{optim.Grad})
	if !oneGradient || rule.Perturb != nil || rule.Compete != (optim.Competition{}) {
		return nil
	}
	return packed.NewFormat(p.Layout, p.Native.Covers)
}
