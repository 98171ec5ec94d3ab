package model

import (
	"math"

	"tributary/internal/base/vec"
	"tributary/optim"
)

// Directives holds the per-step instructions that ranks send along with their gradients.
type Directives struct {
	// Rates, unless empty, replace the schedule: they are the learning rates of the default group and of the other groups.
	Rates []float64
	// Overrides replace other hyper-parameters of the groups, or clamp tensors.
	Overrides []optim.Override
	// Unused has bit i%8 of byte i/8 set if no rank has a gradient for tensor i. Bytes at its end may be missing.
	Unused []byte
}

// Reset empties d and keeps its memory.
func (d *Directives) Reset() { *d = Directives{d.Rates[:0], d.Overrides[:0], d.Unused[:0]} }

// unused reports whether the step skips a tensor.
func (sc *Step) unused(tensor int) bool {
	return tensor/8 < len(sc.unusedBits) && sc.unusedBits[tensor/8]>>(tensor%8)&1 != 0
}

// SetUnused replaces the step's unused tensors with a copy of bits; see [Directives].
func (sc *Step) SetUnused(bits []byte) { sc.unusedBits = append(sc.unusedBits[:0], bits...) }

// interval has the bounds of a clamp.
type interval struct{ low, high float32 }

// setOverrides keeps the step's clamps, and leaves the other overrides to the rule.
func (sc *Step) setOverrides(all []optim.Override) {
	sc.K.Overrides, sc.clamps = sc.K.Overrides[:0], nil
	for _, o := range all {
		if !o.Clamps() {
			sc.K.Overrides = append(sc.K.Overrides, o)
			continue
		}
		if sc.clamps == nil {
			sc.clamps = map[int]interval{}
		}
		x, ok := sc.clamps[o.Group]
		if !ok {
			x = interval{-math.MaxFloat32, math.MaxFloat32}
		}
		if o.Name == optim.OverrideLow {
			x.low = float32(o.Value)
		} else {
			x.high = float32(o.Value)
		}
		sc.clamps[o.Group] = x
	}
}

// clamped returns the values w of a tensor as step sc finds them: w itself, or a copy that lasts until the next call.
func (m *Model) clamped(sc *Step, tensor int, w []float32) []float32 {
	x, ok := sc.clamps[tensor]
	if !ok {
		return w
	}
	m.work.clamped = append(m.work.clamped[:0], w...)
	vec.Clamp(m.work.clamped, m.work.clamped, x.low, x.high)
	return m.work.clamped
}
