package wire

import (
	"errors"
	"math"
	"math/bits"
	"slices"
	"sort"

	"tributary/internal/base/vec"
)

// largest is the codec for [TopK]. Of a chunk's n values it sends the ⌈Keep·n⌉ of greatest magnitude exactly, breaking
// ties by lowest index; the others decode as 0 (Lin et al., "Deep Gradient Compression", ICLR 2018, arXiv:1712.01887,
// without its momentum corrections, because the servers hold the momentum). The payload is the ascending indexes within
// the chunk, then the values.
type largest struct{}

func (largest) count(n int, how *How) int {
	return max(1, min(n, int(math.Ceil(how.Keep*float64(n)))))
}

func (c largest) bytes(n int, how *How) int { return 8 * c.count(n, how) }

func (c largest) encode(dst []byte, x []float32, how *How) []byte {
	places := top(x, c.count(len(x), how))
	dst = slices.Grow(dst, 8*len(places))
	for _, i := range places {
		dst = le.AppendUint32(dst, i)
	}
	for _, i := range places {
		dst = le.AppendUint32(dst, math.Float32bits(x[i]))
	}
	return dst
}

// top returns the indexes of the k values of greatest magnitude in x, in ascending order.
func top(x []float32, k int) []uint32 {
	// A sampled threshold usually narrows down the candidates. The result does not depend on it.
	mask := make([]byte, (len(x)+7)/8)
	found := 0
	for _, least := range []float32{guess(x, k), -1} {
		vec.Above(mask, x, least)
		if found = ones(mask); found >= k {
			break
		}
	}
	places := make([]uint32, 0, found)
	for i, b := range mask {
		for ; b != 0; b &= b - 1 {
			places = append(places, uint32(8*i+bits.TrailingZeros8(b)))
		}
	}
	least, ties := cutoff(x, places, k)
	return slices.DeleteFunc(places, func(i uint32) bool {
		size := magnitude(x[i])
		if size == least {
			ties--
			return ties < 0
		}
		return size < least
	})
}

// magnitude returns the bits of |x|, which sort in the same order as the magnitudes.
func magnitude(x float32) uint32 { return math.Float32bits(x) & math.MaxInt32 }

// cutoff returns the bits of the k-th greatest magnitude among x's values at the indexes places, and how many of the
// top k have exactly that magnitude. It uses radix selection.
func cutoff(x []float32, places []uint32, k int) (least uint32, ties int) {
	const width = 11
	for shift := 2 * width; shift >= 0; shift -= width {
		var count [1 << width]int
		for _, i := range places {
			if size := magnitude(x[i]); size>>(shift+width) == least {
				count[size>>shift&(1<<width-1)]++
			}
		}
		b := len(count) - 1
		for ; k > count[b]; b-- {
			k -= count[b]
		}
		least = least<<width | uint32(b)
	}
	return least, k
}

// guess estimates, from a sample, a magnitude that about 2·k values of x exceed.
func guess(x []float32, k int) float32 {
	const every = 251 // prime, so that it does not align with row lengths
	sample := make([]float32, 0, len(x)/every+1)
	for i := 0; i < len(x); i += every {
		sample = append(sample, float32(math.Abs(float64(x[i]))))
	}
	slices.Sort(sample)
	return sample[max(0, len(sample)-1-2*(k/every+4))]
}

func ones(mask []byte) (n int) {
	for ; len(mask) >= 8; mask = mask[8:] {
		n += bits.OnesCount64(le.Uint64(mask))
	}
	for _, b := range mask {
		n += bits.OnesCount8(b)
	}
	return n
}

func (largest) check(payload []byte, n int) (int, error) {
	k := len(payload) / 8
	if len(payload)%8 != 0 || k > n || k == 0 && n > 0 {
		return -1, errLength(payload, n)
	}
	next := uint64(0)
	for i := range k {
		p := uint64(le.Uint32(payload[4*i:]))
		if p < next || p >= uint64(n) {
			return -1, errors.New("places are not ascending, or lie outside of the chunk")
		}
		next = p + 1
	}
	for i := range k {
		if le.Uint32(payload[4*(k+i):])&infinite == infinite {
			return int(le.Uint32(payload[4*i:])), nil
		}
	}
	return -1, nil
}

func (largest) decode(dst []float32, payload []byte, _, lo int) {
	k := len(payload) / 8
	clear(dst)
	place := func(i int) int { return int(le.Uint32(payload[4*i:])) }
	for i := sort.Search(k, func(i int) bool { return place(i) >= lo }); i < k && place(i) < lo+len(dst); i++ {
		dst[place(i)-lo] = math.Float32frombits(le.Uint32(payload[4*(k+i):]))
	}
}
