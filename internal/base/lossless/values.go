package lossless

import "math/bits"

// These functions turn values into words whose high bytes are predictable, and split the words into planes, which have
// one byte of each. They work on 64 bits at a time.

// Resembles estimates from a sample whether x has a shorter code with base than alone. Both have the same length.
func Resembles(x, base []byte, w Width) bool {
	const samples, exponentSaves, lengthCosts = 128, 5, 2 // The last two are bits of a value.
	if len(x) < 8 {
		return false
	}
	total := 0
	for i := range samples {
		at := i * (len(x) / 8) / samples * 8
		z := [8]byte(x[at:])
		subtract(z[:], base[at:], w)
		total += bits.Len64(le.Uint64(z[:]) >> (64 - 8*w))
	}
	return total < samples*(8*int(w)-exponentSaves-lengthCosts)
}

// lanes returns the lowest and the highest bit of each value in 64 bits, and the distance between the two.
func (w Width) lanes() (low, high uint64, shift uint) {
	if w == Half {
		return 0x0001000100010001, 0x8000800080008000, 15
	}
	return 0x0000000100000001, 0x8000000080000000, 31
}

// rotate moves each sign to the lowest bit, so that the highest byte is the exponent.
func rotate(x []byte, w Width) {
	low, _, shift := w.lanes()
	for i := 0; i <= len(x)-8; i += 8 {
		v := le.Uint64(x[i : i+8])
		le.PutUint64(x[i:i+8], v<<1&^low|v>>(shift&63)&low)
	}
}

func unrotate(x, words []byte, w Width) {
	_, high, shift := w.lanes()
	x = x[:len(words)]
	for i := 0; i <= len(words)-8; i += 8 {
		v := le.Uint64(words[i : i+8])
		le.PutUint64(x[i:i+8], v>>1&^high|v<<(shift&63)&high)
	}
}

// subtract replaces the bit patterns in x with their differences from base, numbered in the order 0, −1, 1, −2.
func subtract(x, base []byte, w Width) {
	low, high, shift := w.lanes()
	base, ones := base[:len(x)], uint64(2)<<shift-1
	for i := 0; i <= len(x)-8; i += 8 {
		a, b := le.Uint64(x[i:i+8]), le.Uint64(base[i:i+8])
		d := ((a | high) - b&^high) ^ (a^^b)&high
		le.PutUint64(x[i:i+8], d<<1&^low^(d>>(shift&63)&low)*ones)
	}
}

func add(x, words, base []byte, w Width) {
	low, high, shift := w.lanes()
	x, base, ones := x[:len(words)], base[:len(words)], uint64(2)<<shift-1
	for i := 0; i <= len(words)-8; i += 8 {
		z, b := le.Uint64(words[i:i+8]), le.Uint64(base[i:i+8])
		d := z>>1&^high ^ (z&low)*ones
		le.PutUint64(x[i:i+8], (d&^high+b&^high)^(d^b)&high)
	}
}

const evenBytes, evenPairs = 0x00ff00ff00ff00ff, 0x0000ffff0000ffff

// split fills the planes, the least significant first. It does not keep the order of the values within a group.
func (c *coder) split(words []byte, w Width) {
	if w == Half {
		unzip(c.planes[0][:], c.planes[1][:], words, evenBytes, 8)
		return
	}
	n := len(words) / 2
	unzip(c.halves[0][:], c.halves[1][:], words, evenPairs, 16)
	unzip(c.planes[0][:], c.planes[1][:], c.halves[0][:n], evenBytes, 8)
	unzip(c.planes[2][:], c.planes[3][:], c.halves[1][:n], evenBytes, 8)
}

func (c *coder) join(words []byte, w Width) {
	if w == Half {
		zip(words, c.planes[0][:], c.planes[1][:], evenBytes, 8)
		return
	}
	n := len(words) / 2
	zip(c.halves[0][:n], c.planes[0][:], c.planes[1][:], evenBytes, 8)
	zip(c.halves[1][:n], c.planes[2][:], c.planes[3][:], evenBytes, 8)
	zip(words, c.halves[0][:], c.halves[1][:], evenPairs, 16)
}

// unzip puts the parts of x that mask selects into even, and the others into odd.
func unzip(even, odd, x []byte, mask uint64, shift uint) {
	for i := 0; 2*i <= len(x)-16; i += 8 {
		pair := (*[16]byte)(x[2*i:])
		a, b := le.Uint64(pair[:8]), le.Uint64(pair[8:])
		le.PutUint64(even[i:i+8], a&mask|b<<(shift&63)&^mask)
		le.PutUint64(odd[i:i+8], a>>(shift&63)&mask|b&^mask)
	}
}

func zip(x, even, odd []byte, mask uint64, shift uint) {
	for i := 0; 2*i <= len(x)-16; i += 8 {
		pair, a, b := (*[16]byte)(x[2*i:]), le.Uint64(even[i:i+8]), le.Uint64(odd[i:i+8])
		le.PutUint64(pair[:8], a&mask|b<<(shift&63)&^mask)
		le.PutUint64(pair[8:], a>>(shift&63)&mask|b&^mask)
	}
}
