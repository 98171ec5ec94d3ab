package faults

import (
	"slices"

	"tributary/internal/client"
	"tributary/job"
	"tributary/optim"
)

// reference gives some eligible jobs a shadow model, a trailing copy of the parameters that workers read in every step.
func (p *Plan) reference(s *job.Spec) {
	if p.Secure { // A secure sum refuses a reference model.
		return
	}
	if p.Seed%3 != 0 || p.hasTables() || p.DiLoCo.Fragments > 0 || p.Staleness != 0 || s.Closing.Late == job.LateCounts || !slices.Contains([]string{"sgd", "adamw", "lamb", "sam"}, p.Rule) {
		return
	}
	s.Optimizer.Shadow = []optim.ShadowSpec{{}, {Rate: 0.25}, {Rate: 1, Every: 2}, {Rate: 1, Every: 3, Extrapolate: 0.25}}[p.Seed/3%4]
	s.Optimizer.Shadow.Reference = true
}

// addBeside mixes beside, the optimizer state that workers read with the parameters, into c, so wrong reads show.
func addBeside(c *client.Contribution, beside []float32) {
	for _, x := range [][]float32{c.Extra[optim.Control], c.Extra[optim.Delta], c.Grad} {
		if x != nil {
			for i, b := range beside {
				x[i] -= float32(0.125 * b) // Subtracting keeps the state tensor from growing with every step.
			}
			return
		}
	}
}
