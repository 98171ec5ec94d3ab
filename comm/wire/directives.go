package wire

import (
	"encoding/binary"
	"math"
)

// Rates is a list of learning rates as encoded in a header: consecutive little-endian float64 values.
type Rates string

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
	for ; len(r) >= 8; r = r[8:] {
		dst = append(dst, r.first())
	}
	return dst
}

// Valid reports whether r's length is a multiple of 8 bytes and every rate is finite and not negative.
func (r Rates) Valid() bool {
	for len(r) >= 8 && r.first() >= 0 && r.first() <= math.MaxFloat64 {
		r = r[8:]
	}
	return r == ""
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
