package faults

import (
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/base/vec"
	"tributary/internal/core/round"
	"tributary/job"
)

// drawNative gives the encoding native to some of the plans that can have it. Their models have narrow and mixed chunks.
func (p *Plan) drawNative(d *dice) {
	if p.Push != job.F32 || p.Closing.Who != round.Everybody || !d.chance(0.5) || p.record().Spec.WhyNotNative() != "" {
		return
	}
	p.Push = job.Native
	p.Pull = job.Native
	if d.chance(0.2) { // as if the rounded copies did not fit
		p.Pull = job.F32
	}
	for i, t := range p.Tensors {
		if !t.Buffer && (i == 0 || d.chance(0.6)) {
			p.BFloat16 = append(p.BFloat16, i)
		}
	}
}

// drawRounding lets most plans with the encoding native round their aggregates, which backups then get in bfloat16.
func (p *Plan) drawRounding(d *dice) {
	p.Rounded = p.Push == job.Native && d.chance(0.7) && p.record().Spec.CanRoundAggregate()
}

// roundMost rounds most gradients as a model with bfloat16 tensors does. The others must travel as float32.
func (p *Plan) roundMost(k rng.Key, grad []float32) {
	if k.WithString("rounded").Float64(0) < 0.8 {
		p.roundBFloat16(grad)
	}
}

// roundBFloat16 rounds the values in x that belong to bfloat16 tensors.
func (p *Plan) roundBFloat16(x []float32) {
	if p.BFloat16 == nil {
		return
	}
	for i, t := range p.Tensors {
		n := 1
		for _, size := range t.Shape {
			n *= size
		}
		if slices.Contains(p.BFloat16, i) {
			vec.RoundToHalf(x[:n])
		}
		x = x[n:]
	}
}
