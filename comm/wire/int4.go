package wire

import (
	"math"
	"slices"

	"tributary/internal/base/vec"
)

// int4s is the codec for [Int4], which is like [Int8] with 15 levels. Each block of 64 values has the scale max|x|/7,
// rounded up to bfloat16. The payload is the scales of all blocks, then two values per byte in two's complement, the
// first in the low half. That is 4.25 bits per value.
type int4s struct{}

const int4Block = 64

// int4Scales is the length in bytes of the scales of n numbers.
func int4Scales(n int) int { return 2 * ((n + int4Block - 1) / int4Block) }

func int4Scale(payload []byte, block int) float32 {
	return math.Float32frombits(uint32(le.Uint16(payload[2*block:])) << 16)
}

// mostInt4Scale is the largest valid scale. It keeps −8 times the scale finite.
const mostInt4Scale = 0x1.fep124

func (int4s) bytes(n int, _ *How) int { return int4Scales(n) + (n+1)/2 }

func (c int4s) encode(dst []byte, x []float32, how *How) []byte {
	at, n := len(dst), c.bytes(len(x), how)
	dst = slices.Grow(dst, n)[:at+n]
	payload := dst[at:]
	clear(payload)
	var q [int4Block]int8
	for lo := 0; lo < len(x); lo += int4Block {
		block := x[lo:min(lo+int4Block, len(x))]
		scale := min(float32(vec.MaxAbs(block))/7, mostInt4Scale)
		if scale < leastScale {
			continue
		}
		le.PutUint16(payload[lo/int4Block*2:], uint16((math.Float32bits(scale)+0xffff)>>16))
		clear(q[len(block):])
		vec.Quantize(q[:len(block)], block, 1/int4Scale(payload, lo/int4Block), uint32(how.Key.Uint64(uint64(how.First+lo))>>32))
		out := payload[int4Scales(len(x))+lo/2:][:(len(block)+1)/2]
		for i := range out {
			out[i] = byte(min(q[2*i], 7))&15 | byte(min(q[2*i+1], 7))<<4
		}
	}
	return dst
}

func (c int4s) check(payload []byte, n int) (int, error) {
	if len(payload) != c.bytes(n, nil) {
		return -1, errLength(payload, n)
	}
	for b := range int4Scales(n) / 2 {
		if s := int4Scale(payload, b); !(s >= 0 && s <= mostInt4Scale) {
			return b * int4Block, nil
		}
	}
	return -1, nil
}

func (int4s) decode(dst []float32, payload []byte, n, lo int) {
	pairs := signed(payload[int4Scales(n):])
	var q [int4Block]int8
	for len(dst) > 0 {
		block, from := lo/int4Block, lo%int4Block
		count := min(len(dst), int4Block-from)
		for i, pair := range pairs[block*int4Block/2:][:(from+count+1)/2] {
			q[2*i], q[2*i+1] = pair<<4>>4, pair>>4
		}
		vec.Dequantize(dst[:count], q[from:from+count], int4Scale(payload, block))
		dst, lo = dst[count:], lo+count
	}
}
