package faults

import (
	"tributary/internal/core/aggregate"
	"tributary/internal/core/round"
	"tributary/job"
)

// drawBundles gives bundles to some of the plans whose steps include every rank. The undisturbed run has one worker,
// which takes all means within bundles, so it also checks the means that shards take of divided bundles.
func (p *Plan) drawBundles(d *dice) {
	if p.Closing.Who != round.Everybody || !d.chance(0.5) {
		return
	}
	if p.Sparse || p.hasTables() || p.Aggregate.Name() != "mean" || p.Aggregate.Clip > 0 {
		return
	}
	p.Bundle = d.pick(2, 3)
	p.Ranks = p.Bundle * d.pick(max(2, p.Workers), 4)
	p.Push = job.F32
	if d.chance(0.2) {
		p.Aggregate = aggregate.Config{Rule: "mean", By: aggregate.ByUniform}
	}
	if p.Faults.WorkerCrash == 0 && d.chance(0.5) {
		p.Faults.WorkerCrash = d.seconds(1, 4)
	}
}

// drawParts sums the bundles of some plans in parts. Three bundles make two workers share the third one.
func (p *Plan) drawParts(d *dice) {
	if p.Bundle == 0 || !d.chance(0.4) {
		return
	}
	p.Parts = p.Bundle
	p.Bundle = 2 * p.Parts
	p.Workers = d.pick(2, 3)
	p.Ranks = 3 * p.Bundle
}
