package wire

import (
	"errors"
	"math"
	"slices"

	"tributary/internal/base/vec"
)

// signs is the codec for [Sign]. Each value in a block of 256 is sent as ± the block's mean magnitude (Zheng, Huang and
// Kwok, "Communication-Efficient Distributed Blockwise Momentum SGD with Error-Feedback", NeurIPS 2019,
// arXiv:1905.10936, with blocks of equal length). The payload is the means of all blocks, then one bit per value, set
// if it is negative. Padding bits are 0.
type signs struct{}

func (signs) bytes(n int, _ *How) int { return 4*scaleBlocks(n) + (n+7)/8 }

func (c signs) encode(dst []byte, x []float32, how *How) []byte {
	at, size := len(dst), c.bytes(len(x), how)
	dst = slices.Grow(dst, size)[:at+size]
	bits := dst[at+4*scaleBlocks(len(x)):]
	eachBlock(0, len(x), func(b, lo, hi int) {
		var abs [scaleBlock]float32
		vec.Abs(abs[:hi-lo], x[lo:hi])
		mean := vec.Sum(abs[:hi-lo]) / float64(hi-lo)
		le.PutUint32(dst[at+4*b:], math.Float32bits(float32(mean)))
		vec.Negative(bits[lo/8:(hi+7)/8], x[lo:hi])
	})
	return dst
}

func (c signs) check(payload []byte, n int) (int, error) {
	if len(payload) != c.bytes(n, nil) {
		return -1, errLength(payload, n)
	}
	if n%8 != 0 && payload[len(payload)-1]>>(n%8) != 0 {
		return -1, errors.New("signs of numbers that do not exist")
	}
	return checkScales(payload, n, math.MaxFloat32)
}

func (signs) decode(dst []float32, payload []byte, n, lo int) {
	bits := payload[4*scaleBlocks(n):]
	eachBlock(lo, lo+len(dst), func(b, from, to int) {
		scale := scaleOf(payload, b)
		for ; from < to && from%8 != 0; from++ { // up to a whole byte
			sign := uint32(bits[from/8]>>(from%8)&1) << 31
			dst[from-lo] = math.Float32frombits(math.Float32bits(scale) ^ sign)
		}
		if from < to {
			vec.FromSigns(dst[from-lo:to-lo], bits[from/8:(to+7)/8], scale)
		}
	})
}
