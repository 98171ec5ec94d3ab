package wire

import (
	"math"
	"slices"

	"tributary/internal/vec"
)

// int8s is [Int8]. Each block of 256 numbers has the scale s = max|x|/127, and x
// travels as ⌊x/s + u⌋ with u uniform in [0, 1), so that its mean is x (as QSGD does
// with a norm: Alistarh et al., NeurIPS 2017, arXiv:1610.02132, section 3.1). A tail is the
// scales of all blocks, then a byte for each number.
//
// The error is below s, and as good as uncorrelated between numbers, ranks and steps.
type int8s struct{}

const (
	// mostScale keeps −128 times a scale finite, whatever made the bytes.
	mostScale = math.MaxFloat32 / 128
	// leastScale: a block whose numbers are all below 127 times this is one of zeros.
	leastScale = 0x1p-120
)

func (int8s) bytes(n int, _ *How) int { return 4*scaleBlocks(n) + n }

func (c int8s) encode(dst []byte, x []float32, how *How) []byte {
	at, scales := len(dst), 4*scaleBlocks(len(x))
	dst = slices.Grow(dst, c.bytes(len(x), how))[:at+c.bytes(len(x), how)]
	out := signed(dst[at+scales:])
	eachBlock(0, len(x), func(b, lo, hi int) {
		scale := min(float32(vec.MaxAbs(x[lo:hi]))/127, mostScale)
		if scale < leastScale {
			scale = 0
			clear(out[lo:hi])
		} else {
			seed := how.Key.Uint64(uint64(how.First + lo))
			vec.Quantize(out[lo:hi], x[lo:hi], 1/scale, uint32(seed>>32))
		}
		le.PutUint32(dst[at+4*b:], math.Float32bits(scale))
	})
	return dst
}

func (c int8s) check(tail []byte, n int) (int, error) {
	if len(tail) != c.bytes(n, nil) {
		return -1, errLength(tail, n)
	}
	return checkScales(tail, n, mostScale)
}

func (int8s) decode(dst []float32, tail []byte, n, lo int) {
	x := signed(tail[4*scaleBlocks(n):])
	eachBlock(lo, lo+len(dst), func(b, from, to int) {
		vec.Dequantize(dst[from-lo:to-lo], x[from:to], scaleOf(tail, b))
	})
}

func scaleOf(tail []byte, block int) float32 { return math.Float32frombits(le.Uint32(tail[4*block:])) }

// checkScales looks for a scale that is not a number from 0 to most, and returns the
// first number of its block.
func checkScales(tail []byte, n int, most float32) (int, error) {
	for b := range scaleBlocks(n) {
		if s := scaleOf(tail, b); !(s >= 0 && s <= most) {
			return b * scaleBlock, nil
		}
	}
	return -1, nil
}
