package faults

import (
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/optim"
)

// LoopCode is a flag bit of a seed. If it is set beside [Overrides], pushes act like those of a torch loop wherever the
// job allows that.
const LoopCode = 1 << 47

// drawLoopCode decides whether the job counts updates by tensor, and whether its pushes leave tensors unused, clamp
// tensors and bound the mean gradient. The twin knows none of these, so its plans have none.
func (p *Plan) drawLoopCode(d *dice) {
	if p.Overrides && p.Phases == 1 && !p.Twin() && !p.isPrivate() {
		p.LoopCode = p.Seed&LoopCode != 0 || d.chance(0.5)
	}
}

// addLoopCode adds unused tensors and bounds to a rank's contribution. Most ranks of a step agree on the unused tensors.
// The bounds differ between ranks and steps, as in [world.overrides].
func (w *world) addLoopCode(c *client.Contribution) {
	if !w.plan.LoopCode {
		return
	}
	key := rng.New(w.plan.Seed, "loop code values").With(c.Step)
	ofStep, ofRank := &dice{key: key}, &dice{key: key.With(uint64(c.Rank))}
	add := func(group int, name string, value float64) {
		o := optim.Override{Group: group, Name: name, Value: value}
		if ofRank.chance(0.3) && w.pipe.Rule.Spec().CheckOverride(o) == nil {
			c.Overrides = append(c.Overrides, o)
		}
	}
	add(0, optim.OverrideClipNorm, float64(ofRank.pick(1, 2*clipNorm))/2)
	add(0, optim.OverrideClipValue, float64(ofRank.pick(1, 20))/10)
	for i, t := range w.layout.Tensors {
		if t.Buffer {
			continue
		}
		add(i, optim.OverrideLow, -float64(ofRank.pick(0, 10))/20)
		add(i, optim.OverrideHigh, float64(ofRank.pick(0, 10))/20)
		if ofStep.chance(0.3) && ofRank.chance(0.9) && len(c.Extra) == 0 {
			c.Unused = append(c.Unused, i)
			clear(c.Grad[t.Offset : t.Offset+t.Len])
		}
	}
}

// longestPrefix returns how many values of c precede its first unused tensor.
func (w *world) longestPrefix(c *client.Contribution) int {
	if len(c.Unused) == 0 {
		return len(c.Grad)
	}
	return w.layout.Tensors[c.Unused[0]].Offset
}
