package faults

import (
	"tributary/internal/base/rng"
	"tributary/internal/core/round"
)

// clipNorm exceeds the norm of every gradient that has no spike.
const clipNorm = 20

// drawClipping lets some streaming plans clip the norm of their gradients, so that their shards send previews.
func (p *Plan) drawClipping(d *dice) {
	clippable := p.Rule == "sgd" || p.Rule == "adamw" || p.Rule == "sophia_g" || p.Rule == "schedule_free_sgd"
	if p.Closing != (round.Closing{}) || !clippable || p.hasTables() || p.Staleness > 0 || !d.chance(0.7) {
		return
	}
	p.Closing.Sums = true
	p.Clipped = 0.05 * float64(d.pick(1, 4))
	p.Steps += 8
	p.Near = p.Near && (p.Seed&Shared != 0 || d.chance(0.3))
}

// addSpike enlarges the gradient g in the steps that the plan clips. The result is bounded, because a buffer is not
// clipped and enters the next gradient, so repeated spikes would take it beyond the range of f16.
func (p *Plan) addSpike(step uint64, g []float32) {
	if rng.New(p.Seed, "spikes").Float64(step) < p.Clipped {
		for i := range g {
			g[i] = 100 * max(-1, min(g[i], 1))
		}
	}
}

// overTCP lets each worker ask most shards for previews. It does so even on one host, as if its connection changed
// between each push and the answer.
func (n *workerNode) overTCP(shard int) bool { return (n.id+n.starts+shard)%4 != 0 }
