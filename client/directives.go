package client

import (
	"errors"
	"fmt"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/vec"
)

// checkDirectives validates the unused tensors and the learning rates of c.
func (v *validator) checkDirectives(c *Contribution) error {
	for _, i := range c.Unused {
		if i < 0 || i >= len(v.plan.Layout.Tensors) {
			return fmt.Errorf("unused tensor %d: the model has %d tensors", i, len(v.plan.Layout.Tensors))
		}
	}
	if len(c.Unused) > 0 && len(v.plan.Rule.Phases) > 1 {
		return errors.New("a rule with several pushes per update cannot skip unused tensors")
	}
	if !wire.RatesOf(c.Rates).Valid() {
		return fmt.Errorf("the learning rates are %v: want finite numbers of 0 or more", c.Rates)
	}
	return nil
}

// holdBack zeroes the error-feedback residual e for c's unused tensors, and returns a function that adds it back. The
// servers may skip these tensors, so any residual sent for them would be lost.
func (enc *encoder) holdBack(c *contribution, e []float32) (restore func()) {
	var parts, held [][]float32
	for _, i := range c.Unused {
		t := &enc.plan.Layout.Tensors[i]
		part := e[t.Offset : t.Offset+t.Len]
		parts, held = append(parts, part), append(held, slices.Clone(part))
		clear(part)
	}
	return func() {
		for i, part := range parts {
			vec.Add(part, part, held[i])
		}
	}
}
