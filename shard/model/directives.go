package model

import "tributary/optim"

// Directives holds the per-step instructions that ranks send along with their gradients.
type Directives struct {
	// Rates, unless empty, replace the schedule: they are the learning rates of the default group and of the other groups.
	Rates []float64
	// Overrides replace other hyper-parameters of the groups.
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
