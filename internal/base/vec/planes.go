package vec

import (
	"encoding/binary"
	"math/bits"
)

// What follows rearranges the bits of tensors for package lossless, a block at a time. Words are little-endian, and have
// a size of 2 or 4 bytes. Lengths are multiples of 16 bytes. The portable loops work on 64 bits at a time.

var le = binary.LittleEndian

// lowBits returns the lowest k bits of each word in 64 bits.
func lowBits(size, k int) uint64 { return (1<<k - 1) * (^uint64(0) / (1<<(8*size) - 1)) }

// RotateWords rotates each word of x left by k bits, into dst.
func RotateWords(dst, x []byte, size, k int) {
	dst = dst[:len(x)]
	left, right, low := uint64(k), uint64(8*size-k), lowBits(size, k)
	for i := rotateFast(dst, x, left, right, low); i <= len(x)-8; i += 8 {
		v := le.Uint64(x[i : i+8])
		le.PutUint64(dst[i:i+8], v<<(left&63)&^low|v>>(right&63)&low)
	}
}

// DifferWords sets dst to the differences of the words of x from base, numbered in the order 0, −1, 1, −2.
func DifferWords(dst, x, base []byte, size int) {
	dst, base = dst[:len(x)], base[:len(x)]
	low, top := lowBits(size, 1), uint(8*size-1)&63
	high, ones := low<<top, uint64(2)<<top-1
	for i := differFast(dst, x, base, size, false); i <= len(x)-8; i += 8 {
		a, b := le.Uint64(x[i:i+8]), le.Uint64(base[i:i+8])
		d := ((a | high) - b&^high) ^ (a^^b)&high
		le.PutUint64(dst[i:i+8], d<<1&^low^(d>>top&low)*ones)
	}
}

// UndifferWords undoes [DifferWords]. dst may be base.
func UndifferWords(dst, x, base []byte, size int) {
	dst, base = dst[:len(x)], base[:len(x)]
	low, top := lowBits(size, 1), uint(8*size-1)&63
	high, ones := low<<top, uint64(2)<<top-1
	for i := differFast(dst, x, base, size, true); i <= len(x)-8; i += 8 {
		z, b := le.Uint64(x[i:i+8]), le.Uint64(base[i:i+8])
		d := z>>1&^high ^ (z&low)*ones
		le.PutUint64(dst[i:i+8], (d&^high+b&^high)^(d^b)&high)
	}
}

// Unzip puts the low half of each word of x into even, and the high half into odd. The words of each 16 bytes alternate
// between their first and their second eight.
func Unzip(even, odd, x []byte, size int) {
	even, odd = even[:len(x)/2], odd[:len(x)/2]
	mask, shift := lowBits(size, 4*size), uint64(4*size)&63
	for i := zipFast(x, even, odd, mask, shift, false) / 2; 2*i <= len(x)-16; i += 8 {
		pair := (*[16]byte)(x[2*i:])
		a, b := le.Uint64(pair[:8]), le.Uint64(pair[8:])
		le.PutUint64(even[i:i+8], a&mask|b<<shift&^mask)
		le.PutUint64(odd[i:i+8], a>>shift&mask|b&^mask)
	}
}

// Zip fills x, and undoes [Unzip].
func Zip(x, even, odd []byte, size int) {
	even, odd = even[:len(x)/2], odd[:len(x)/2]
	mask, shift := lowBits(size, 4*size), uint64(4*size)&63
	for i := zipFast(x, even, odd, mask, shift, true) / 2; 2*i <= len(x)-16; i += 8 {
		pair, a, b := (*[16]byte)(x[2*i:]), le.Uint64(even[i:i+8]), le.Uint64(odd[i:i+8])
		le.PutUint64(pair[:8], a&mask|b<<shift&^mask)
		le.PutUint64(pair[8:], a>>shift&mask|b&^mask)
	}
}

// MarkNonzero sets a bit for each byte of x that is not zero, the lowest first, and returns their number. The length of x
// is a multiple of 8.
func MarkNonzero(bitmap, x []byte) int {
	const low = 0x7f7f7f7f7f7f7f7f
	bitmap = bitmap[:len(x)/8]
	done, n := markFast(bitmap, x)
	for i := done / 8; i < len(bitmap); i++ {
		v := le.Uint64(x[8*i:])
		bitmap[i] = byte(((v&low + low) | v) &^ low * 0x0002040810204081 >> 56)
		n += bits.OnesCount8(bitmap[i])
	}
	return n
}

// HalfExponent returns the eight bits below the sign of word i, which has two bytes.
func HalfExponent(x []byte, i int) byte { return byte(le.Uint16(x[2*i:2*i+2]) >> 7) }

// PartitionHalves copies the two-byte words of x to sorted: forwards from its start those whose word in base has a
// [HalfExponent] below limit, and backwards from its end the others. It returns the number of the former.
func PartitionHalves(sorted, x, base []byte, limit byte) int {
	return partition(sorted[:len(x)], x, base[:len(x)], limit, false)
}

// UnpartitionHalves fills x, and undoes [PartitionHalves].
func UnpartitionHalves(x, sorted, base []byte, limit byte) {
	partition(sorted[:len(x)], x, base[:len(x)], limit, true)
}

func partition(sorted, x, base []byte, limit byte, undo bool) int {
	done, front := partitionFast(sorted, x, base, limit, undo)
	back := len(x) - 2 - (done - front)
	for i := done; i <= len(x)-2; i += 2 {
		isSmall := (int(HalfExponent(base, i/2)) - int(limit)) >> 16 // −1 or 0
		if at := back + (front-back)&isSmall; undo {
			*(*[2]byte)(x[i:]) = [2]byte(sorted[at:])
		} else {
			*(*[2]byte)(sorted[at:]) = [2]byte(x[i:])
		}
		front, back = front-2*isSmall, back-2-2*isSmall
	}
	return front / 2
}
