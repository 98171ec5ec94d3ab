package wire

import (
	"math"
	"slices"

	"tributary/internal/base/vec"
)

// int8s is the codec for [Int8]. Each block of 256 values has the scale s = max|x|/127, and x is sent as ⌊x/s + u⌋ with
// u uniform in [0, 1), which is unbiased (as QSGD does with a norm: Alistarh et al., NeurIPS 2017, arXiv:1610.02132,
// section 3.1). The payload is the scales of all blocks, then one byte per value.
//
// The error is below s, and practically uncorrelated between values, ranks and steps.
type int8s struct{}

const (
	// mostScale is the largest valid scale. It keeps −128 times the scale finite, even for untrusted bytes.
	mostScale = math.MaxFloat32 / 128
	// leastScale is the smallest nonzero scale. A block with a smaller scale is encoded as zeros.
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

func (c int8s) check(payload []byte, n int) (int, error) {
	if len(payload) != c.bytes(n, nil) {
		return -1, errLength(payload, n)
	}
	return checkScales(payload, n, mostScale)
}

func (int8s) decode(dst []float32, payload []byte, n, lo int) {
	x := signed(payload[4*scaleBlocks(n):])
	eachBlock(lo, lo+len(dst), func(b, from, to int) {
		vec.Dequantize(dst[from-lo:to-lo], x[from:to], scaleOf(payload, b))
	})
}

func scaleOf(payload []byte, block int) float32 {
	return math.Float32frombits(le.Uint32(payload[4*block:]))
}

// checkScales returns the index of the first value of the first block whose scale is not in [0, most], or −1.
func checkScales(payload []byte, n int, most float32) (int, error) {
	for b := range scaleBlocks(n) {
		if s := scaleOf(payload, b); !(s >= 0 && s <= most) {
			return b * scaleBlock, nil
		}
	}
	return -1, nil
}
