package vec

import "math"

// What follows turns float32 into fewer bits and back, for tensors that travel
// (comm/wire). x is finite throughout.

// DecodeF16 is dst = x of numbers in IEEE 754 half precision.
func DecodeF16(dst []float32, x []uint16) {
	same(len(dst), len(x))
	for i := decodeF1632(dst, x); i < len(dst); i++ {
		dst[i] = fromF16(x[i])
	}
}

// EncodeF16 rounds x to half precision: to the nearest, of two as near to the one
// whose last bit is 0. From 65520 on it is Inf.
func EncodeF16(dst []uint16, x []float32) {
	same(len(dst), len(x))
	for i := encodeF1632(dst, x); i < len(dst); i++ {
		dst[i] = toF16(x[i])
	}
}

func fromF16(h uint16) float32 {
	sign, rest := uint32(h&0x8000)<<16, uint32(h&0x7fff)
	switch {
	case rest < 0x0400: // below the least normal number: a multiple of 2⁻²⁴
		return math.Float32frombits(sign | math.Float32bits(float32(float32(rest)*0x1p-24)))
	case rest < 0x7c00:
		return math.Float32frombits(sign | (rest<<13 + 112<<23))
	}
	return math.Float32frombits(sign | 0xff<<23 | rest&0x3ff<<13)
}

func toF16(x float32) uint16 {
	b := math.Float32bits(x)
	sign, rest := uint16(b>>16&0x8000), b&math.MaxInt32
	switch {
	case rest > 0x7f800000:
		return sign | 0x7e00 | uint16(rest>>13&0x3ff)
	case rest >= 0x477ff000: // 65520
		return sign | 0x7c00
	case rest < 0x38800000: // 2⁻¹⁴: adding 1/2 rounds to multiples of 2⁻²⁴
		return sign | uint16(math.Float32bits(math.Float32frombits(rest)+0.5)-0x3f000000)
	}
	return sign | uint16((rest+0xfff+rest>>13&1)>>13-112<<10)
}

// Quantize rounds x·scale at random to whole numbers from −127 to 127, so that the
// mean over the draws is x·scale: dst = ⌊x·scale + u⌋, where u is uniform in
// multiples of 2⁻¹⁶ and a function of seed and i alone. |x·scale| is at most 127,
// but for rounding. At most [QuantizeMax] numbers are taken at a time.
func Quantize(dst []int8, x []float32, scale float32, seed uint32) {
	same(len(dst), len(x))
	for i := quantize32(dst, x, counts[:len(x)], scale, seed); i < len(dst); i++ {
		u := float32(float32(hash(counts[i]+seed)>>16)*0x1p-16) + 128 // exact
		v := float32(x[i]*scale) + u
		if !(v < 255) {
			v = 255
		}
		if !(v > 1) {
			v = 1
		}
		dst[i] = int8(int32(v) - 128)
	}
}

// QuantizeMax is the greatest number of elements that [Quantize] takes.
const QuantizeMax = 256

// counts are the multiples of 2³²/φ.
var counts = func() (c [QuantizeMax]uint32) {
	for i := range c {
		c[i] = uint32(i) * 0x9e3779b9
	}
	return c
}()

// hash is a permutation of 32 bits whose upper half depends on all of x (C.
// Wellons, "Prospecting for Hash Functions", 2018: lowbias32 without its last
// step, which changes the lower half alone).
func hash(x uint32) uint32 {
	x ^= x >> 16
	x *= 0x7feb352d
	x ^= x >> 15
	return x * 0x846ca68b
}

// Dequantize is dst = scale·x.
func Dequantize(dst []float32, x []int8, scale float32) {
	same(len(dst), len(x))
	for i := dequantize32(dst, x, scale); i < len(dst); i++ {
		dst[i] = float32(float32(x[i]) * scale)
	}
}

// Negative sets bit i%8 of dst[i/8] where x[i] < 0, and clears the others. dst has a
// byte for each eight elements, and one for the rest of them.
func Negative(dst []byte, x []float32) {
	same(len(dst), (len(x)+7)/8)
	done := negative32(x, dst, 0)
	clear(dst[done/8:])
	for i := done; i < len(x); i++ {
		if x[i] < 0 {
			dst[i/8] |= 1 << (i % 8)
		}
	}
}

// Above is [Negative] for |x[i]| > c.
func Above(dst []byte, x []float32, c float32) {
	same(len(dst), (len(x)+7)/8)
	done := above32(x, dst, c)
	clear(dst[done/8:])
	for i := done; i < len(x); i++ {
		if math.Float32frombits(math.Float32bits(x[i])&math.MaxInt32) > c {
			dst[i/8] |= 1 << (i % 8)
		}
	}
}

// FromSigns is dst = −c where the bit of [Negative] is set, else c.
func FromSigns(dst []float32, bits []byte, c float32) {
	same(len(bits), (len(dst)+7)/8)
	for i := fromSigns32(dst, bits, c); i < len(dst); i++ {
		dst[i] = math.Float32frombits(math.Float32bits(c) ^ uint32(bits[i/8]>>(i%8)&1)<<31)
	}
}

// shifts move bit i of a word to the place of the sign.
var shifts = func() (s [widest]int32) {
	for i := range s {
		s[i] = int32(31 - i)
	}
	return s
}()
