package wire

import (
	"encoding/binary"
	"math"
	"slices"
)

// Rates is a list of learning rates as encoded in a header: consecutive little-endian float64 values. Overrides may
// follow the rates, each as three values: a negative code for its name, its group and its value.
type Rates string

// Override is the value of a hyper-parameter of one parameter group in one step.
type Override struct {
	Group int
	Name  string
	Value float64
}

// overrideNames has the names for the codes −1, −2 and so on.
var overrideNames = []string{"weight_decay", "momentum", "clip_norm", "clip_value", "low", "high"}

const overrideBytes = 3 * 8

// With returns r followed by an override, whose name must be one of overrideNames.
func (r Rates) With(o Override) Rates {
	return r + RatesOf([]float64{-1 - float64(slices.Index(overrideNames, o.Name)), float64(o.Group), o.Value})
}

// Overrides yields the overrides in r.
func (r Rates) Overrides(yield func(Override) bool) {
	for r = r.afterRates(); r.startsWithOverride(); r = r[overrideBytes:] {
		if !yield(Override{int(r[8:].first()), overrideNames[int(-r.first())-1], r[16:].first()}) {
			return
		}
	}
}

func (r Rates) startsWithOverride() bool {
	whole := func(x float64, low, high int) bool {
		return x == math.Trunc(x) && x >= float64(low) && x <= float64(high)
	}
	return len(r) >= overrideBytes && whole(-r.first(), 1, len(overrideNames)) && whole(r[8:].first(), 0, math.MaxInt32)
}

// RatesOf encodes a list of learning rates for a header.
func RatesOf(rates []float64) Rates {
	var b []byte
	for _, r := range rates {
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(r))
	}
	return Rates(b)
}

// Append decodes the rates and appends them to dst.
func (r Rates) Append(dst []float64) []float64 {
	for ; len(r) >= 8 && !r.startsWithOverride(); r = r[8:] {
		dst = append(dst, r.first())
	}
	return dst
}

// Valid reports whether r consists of rates that are finite and not negative, and then of whole overrides. The values
// of overrides are for the update rule to check.
func (r Rates) Valid() bool {
	r = r.afterRates()
	for r.startsWithOverride() {
		r = r[overrideBytes:]
	}
	return r == ""
}

// afterRates returns the part of r that follows its valid rates.
func (r Rates) afterRates() Rates {
	for len(r) >= 8 && r.first() >= 0 && r.first() <= math.MaxFloat64 {
		r = r[8:]
	}
	return r
}

func (r Rates) first() float64 {
	return math.Float64frombits(binary.LittleEndian.Uint64([]byte(r[:8])))
}

// Bitmap returns a string in which bit i%8 of byte i/8 is set for every i of the list, none of which is negative.
func Bitmap(list []int) string {
	var b []byte
	for _, i := range list {
		b = append(b, make([]byte, max(0, i/8+1-len(b)))...)
		b[i/8] |= 1 << (i % 8)
	}
	return string(b)
}
