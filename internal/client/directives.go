package client

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
)

// checkDirectives validates the unused tensors, the learning rates and the overrides of c.
func (v *validator) checkDirectives(c *Contribution) error {
	for _, i := range c.Unused {
		if i < 0 || i >= len(v.plan.Layout.Tensors) {
			return fmt.Errorf("unused tensor %d: the model has %d tensors", i, len(v.plan.Layout.Tensors))
		}
	}
	if len(c.Unused) > 0 && len(v.plan.Rule.Phases) > 1 {
		return errors.New("an optimizer with several pushes per update cannot skip unused tensors")
	}
	if slices.ContainsFunc(c.Rates, func(lr float64) bool { return !(lr >= 0 && lr <= math.MaxFloat64) }) {
		return fmt.Errorf("the learning rates are %v: want finite numbers of 0 or more", c.Rates)
	}
	if len(c.Overrides) > 0 && v.plan.Clients > 0 {
		return errors.New("a federated client cannot change the weight decay or momentum of the servers: leave out Overrides")
	}
	for _, o := range c.Overrides {
		if err := v.plan.Rule.CheckOverride(o); err != nil {
			return err
		}
	}
	return nil
}

// encodeRates returns the learning rates and overrides of c as the field of a header.
func (c *Contribution) encodeRates() wire.Rates {
	rates := wire.RatesOf(c.Rates)
	for _, o := range c.Overrides {
		rates = rates.With(wire.Override(o))
	}
	return rates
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
