package faults

import (
	"tributary/internal/base/rng"
	"tributary/internal/core/round"
	"tributary/optim"
)

// Overrides is a flag bit of a seed. If it is set, pushes change the weight decay and the momentum wherever the job
// allows that.
const Overrides = 1 << 48

// drawOverrides decides whether pushes carry overrides. Asynchronous plans have none, because their results must not
// depend on the order of the updates. Federated jobs refuse them, and learners and nodes push no gradients.
func (p *Plan) drawOverrides(d *dice) {
	if p.Closing.Who == round.Each || p.Clients > 0 || p.DiLoCo.Fragments > 0 || p.Stride > 0 {
		return
	}
	p.Overrides = p.Seed&Overrides != 0 || d.chance(0.5)
}

// overrides returns the overrides of a rank's push in a step. The values differ between ranks, and some pushes have
// none, so that the result shows if a shard uses those of another rank or of an earlier step.
func (w *world) overrides(rank int, step uint64) (all []optim.Override) {
	if !w.plan.Overrides {
		return nil
	}
	d := &dice{key: rng.New(w.plan.Seed, "override values").With(uint64(rank)).With(step)}
	spec := w.pipe.Rule.Spec()
	for _, name := range []string{optim.OverrideWeightDecay, optim.OverrideMomentum} {
		o := optim.Override{Name: name, Value: float64(d.pick(0, 95)) / 100}
		if d.chance(0.7) && spec.CheckOverride(o) == nil {
			all = append(all, o)
		}
	}
	return all
}
