package vec

import (
	"encoding/binary"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// screenBytes is the size of the blocks that the code without assembly scans twice while they are in the nearest cache.
const screenBytes = 16 << 10

// Screen returns the CRC-32C of all that follows, with b, what has the checksum crc, and
// reports whether all numbers in b, little-endian float32 or with half set bfloat16, are
// finite: what has to be known of numbers that came from elsewhere, for one look at them.
// A rest of b that is no whole number counts for the checksum alone.
func Screen(crc uint32, b []byte, half bool) (sum uint32, finite bool) {
	all := finite32
	if half {
		all = finite16
	}
	crc, finite, n := screenFast(crc, b, half)
	for b = b[n:]; len(b) > 0; b = b[n:] {
		n = min(len(b), screenBytes)
		crc = crc32.Update(crc, castagnoli, b[:n])
		finite = finite && all(b[:n])
	}
	return crc, finite
}

// finite32 reports whether no exponent is all ones. Adding one to such an exponent
// carries into the place of the sign, so that a word tests two numbers (no carry
// leaves its half: the masked half is at most 7f800000) and a branch sixteen.
func finite32(b []byte) bool {
	return noCarry(b, 0x7f800000_7f800000, 0x00800000_00800000, 0x80000000_80000000)
}

// finite16 is finite32 for bfloat16 numbers, four in a word.
func finite16(b []byte) bool {
	return noCarry(b, 0x7f80_7f80_7f80_7f80, 0x0080_0080_0080_0080, 0x8000_8000_8000_8000)
}

// FiniteF16 reports whether all numbers of half precision in b, which are little-endian, are
// finite.
func FiniteF16(b []byte) bool {
	return noCarry(b, 0x7c00_7c00_7c00_7c00, 0x0400_0400_0400_0400, 0x8000_8000_8000_8000)
}

func noCarry(b []byte, mask, one, sign uint64) bool {
	le := binary.LittleEndian
	for len(b) >= 64 {
		w := b[:64:64]
		c := le.Uint64(w[0:])&mask + one
		c |= le.Uint64(w[8:])&mask + one
		c |= le.Uint64(w[16:])&mask + one
		c |= le.Uint64(w[24:])&mask + one
		c |= le.Uint64(w[32:])&mask + one
		c |= le.Uint64(w[40:])&mask + one
		c |= le.Uint64(w[48:])&mask + one
		c |= le.Uint64(w[56:])&mask + one
		if c&sign != 0 {
			return false
		}
		b = b[64:]
	}
	var last [64]byte // zeros are finite
	copy(last[:], b)
	for i := 0; i < len(b); i += 8 {
		if (le.Uint64(last[i:])&mask+one)&sign != 0 {
			return false
		}
	}
	return true
}
