package lossless

// The rows of a gradient differ in scale. Without the level of their run, its exponents fit one table of Huffman's code better.

// run is the number of exponents that share a level. It is a part of the format.
const run = 64

const eachByte, highBits, evenBytes = 0x0101010101010101, 0x8080808080808080, 0x00ff00ff00ff00ff

// findLevels fills levels with the mean of each run of the plane. A level stays while it is near the mean, and also
// through zeros. findLevels reports whether the levels change often.
func findLevels(levels, plane []byte) (vary bool) {
	level, changes := 0, 0
	for r := range levels {
		var sums, zeros uint64
		for x, i := (*[run]byte)(plane[r*run:]), 0; i < run; i += 8 {
			v := le.Uint64(x[i : i+8])
			sums, zeros = sums+v&evenBytes+v>>8&evenBytes, zeros|(v-eachByte)&^v
		}
		sum := int(sums * 0x0001000100010001 >> 48)
		if off := sum - level*run; zeros&highBits == 0 && max(off, -off) > 3*run/4 {
			level, changes = (sum+run/2)/run, changes+1
		}
		levels[r] = byte(level)
	}
	return changes > 2+len(levels)/32
}

// addLevels adds to each byte of x the level of its run, times a sign of 1 or 255.
func addLevels(x, levels []byte, sign byte) {
	for r, level := range levels {
		// Exponents stay near 16, because a table lists the lengths of all bytes up to the greatest.
		b := uint64((level-16)*sign) * eachByte
		for x, i := (*[run]byte)(x[r*run:]), 0; i < run; i += 8 {
			a := le.Uint64(x[i : i+8])
			le.PutUint64(x[i:i+8], (a&^highBits+b&^highBits)^(a^b)&highBits)
		}
	}
}
