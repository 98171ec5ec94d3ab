package vec

import (
	"slices"

	"golang.org/x/sys/cpu"
)

// canScreen is for the instructions beside those of the path AVX2. Processors with that path
// have them, but virtual ones may not.
var canScreen = best() > Portable && cpu.X86.HasSSE42 && cpu.X86.HasPCLMULQDQ

// A part is how much of each of four the assembly looks at side by side. What is left of long
// ones goes in short ones.
const longPart, shortPart = 8192, 512

// The keys of screen4 are powers of x modulo the polynomial of CRC-32C, bits reversed:
// 8·64+31 and 8·64−33, which move a fold on by 64 bytes, and 8·j·part−33 for j = 3, 2 and 1.
var (
	longKeys  = [5]uint64{0x740eef02, 0x9e4addf8, 0x6a173fa1, 0x1dc403cc, 0x54a86326}
	shortKeys = [5]uint64{0x740eef02, 0x9e4addf8, 0x9ef68d35, 0x170076fa, 0xdd7e3b0c}
)

// canFoldWide is for VPCLMULQDQ, which Zen 3, Ice Lake and later processors have.
var canFoldWide = canScreen && extendedFeatures()&(1<<10) != 0

// Five wide parts are just under 64 KiB. Their keys move a fold on by 128 bytes, and j is 4, 3 and 2.
const widePart = 13056

var wideKeys = [5]uint64{0x6992cea2, 0x0d3b6092, 0x63c9eceb, 0xe638ec12, 0xab855c16}

// screenFast is [Screen] for the first n bytes of b, as many as the assembly takes.
func screenFast(crc uint32, b []byte, half bool) (sum uint32, finite bool, n int) {
	if active == Portable || !canScreen || len(b) < 4*shortPart {
		return crc, true, 0
	}
	f, wide := screen4, screen4Wide
	if half {
		f, wide = screen4Half, screen4HalfWide
	}
	var top [8]uint32
	crc = ^crc
	for ; canFoldWide && len(b)-n >= 5*widePart; n += 5 * widePart {
		crc = wide(&b[n], widePart, crc, &wideKeys, &top[0])
	}
	for ; len(b)-n >= 4*longPart; n += 4 * longPart {
		crc = f(&b[n], longPart, crc, &longKeys, &top[0])
	}
	for ; len(b)-n >= 4*shortPart; n += 4 * shortPart {
		crc = f(&b[n], shortPart, crc, &shortKeys, &top[0])
	}
	if half { // two numbers in a lane
		finite = !slices.ContainsFunc(top[:], func(two uint32) bool { return max(two&0xffff, two>>16) >= 0xff00 })
	} else {
		finite = slices.Max(top[:]) < 0xff000000
	}
	return ^crc, finite, n
}
