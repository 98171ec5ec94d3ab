package lossless

import (
	"math/bits"
	"slices"

	"tributary/internal/base/vec"
)

// These functions turn values into words whose high bytes are predictable, and split the words into planes, which have
// one byte of each.

// Resembles estimates from a sample whether x has a shorter code with base than alone. Both have the same length.
func Resembles(x, base []byte, w Width) bool {
	const samples, exponentSaves, lengthCosts = 128, 5, 2 // The last two are bits of a value.
	if len(x) < 8 {
		return false
	}
	var a, b [samples * 8]byte
	for i := range samples {
		at := i * (len(x) / 8) / samples * 8
		copy(a[8*i:], x[at:at+8])
		copy(b[8*i:], base[at:at+8])
	}
	vec.DifferWords(a[:], a[:], b[:], int(w))
	total := 0
	for i := range samples {
		total += bits.Len64(le.Uint64(a[8*i:]) >> (64 - 8*w))
	}
	return total < samples*(8*int(w)-exponentSaves-lengthCosts)
}

// smallBelow returns the exponent below which about a third of the two-byte values in x lie. A step moves such a small
// weight by many more units than a large one, so the two kinds get separate streams.
func smallBelow(x []byte) byte {
	var sample [48]byte
	for i := range sample {
		sample[i] = vec.HalfExponent(x, i*(len(x)/2)/len(sample))
	}
	slices.Sort(sample[:])
	return sample[2*len(sample)/5]
}

// split fills the planes, the least significant first. It does not keep the order of the values within a group.
func (c *coder) split(words []byte, w Width) {
	if w == Half {
		vec.Unzip(c.planes[0][:], c.planes[1][:], words, 2)
		return
	}
	n := len(words) / 2
	vec.Unzip(c.halves[0][:], c.halves[1][:], words, 4)
	vec.Unzip(c.planes[0][:], c.planes[1][:], c.halves[0][:n], 2)
	vec.Unzip(c.planes[2][:], c.planes[3][:], c.halves[1][:n], 2)
}

func (c *coder) join(words []byte, w Width) {
	if w == Half {
		vec.Zip(words, c.planes[0][:], c.planes[1][:], 2)
		return
	}
	n := len(words) / 2
	vec.Zip(c.halves[0][:n], c.planes[0][:], c.planes[1][:], 2)
	vec.Zip(c.halves[1][:n], c.planes[2][:], c.planes[3][:], 2)
	vec.Zip(words, c.halves[0][:], c.halves[1][:], 4)
}
